import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { type Database } from "#postgres/db/pool.ts";

import { createWeirClient } from "../../sdk/node.ts";
import { install, type Installation } from "../support/installation.ts";
import { listRounded, printRow } from "../support/report.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { percentile } from "../support/statistics.ts";
import { currentVersion, type Version } from "../support/versions.ts";
import { addressOf, drain, HANDLER_MS, startConsumers, WARM_UP_SECONDS, type Workload } from "./consumers.ts";
import { EVENT_HASH, openBulkDatabase, storeEvents } from "./platform.ts";

// The cases of `npm run bench -- consume` for turns, limits and batches. bench/README.md describes them.

export interface SharingOptions {
  readonly distance: string;
  readonly databaseDelayMs: number;
  readonly seconds: number;
  readonly rounds: number;
}

interface Bench extends SharingOptions {
  readonly weir: Installation;
  readonly version: Version;
  readonly db: Database;
}

interface Shape extends Partial<Omit<Workload, "subscription">> {
  readonly backlog: number;
  /** If set, the subscription has `fair_by`, and its backlog is spread over this many groups. */
  readonly groups?: number;
  readonly maxPerSecond?: number;
}

const CASES: Readonly<Record<string, (bench: Bench) => Promise<void>>> = {
  turns: measureTurns,
  groups: measureGroups,
  rate: measureRate,
  batches: measureBatches,
};
export const SHARING_CASES: readonly string[] = Object.keys(CASES);

/** The source of the events that are published, as opposed to those of a backlog. */
const PUBLISHED = "/published";
const PUBLISHED_PER_SECOND = 50;

/** SQL: a key for a numbered group. Such keys are scattered among those of real groups. */
const groupKey = (number: string): string => `abs(hashint8extended(${number}, 0))`;

const QUEUE = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, group_key)
select (select key from delivery.subscription where id = $1), source, id, occurred_at, ${EVENT_HASH}, data_size,
  ${groupKey('"offset" % $3::int')}
from events.event where topic = 'bench' order by occurred_at limit $2`;

// Nothing reads their events.
const SCHEDULE = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, group_key, due_at, not_before)
select key, '/later', n, now(), gen_random_uuid(), 600, ${groupKey("n")}, now() + interval '1 d', now() + interval '1 d'
from delivery.subscription, generate_series(1, $2::int) as n where id = $1`;

/** Runs one of {@link SHARING_CASES} on a new installation, and prints its results. */
export async function measureSharing(name: string, options: SharingOptions): Promise<void> {
  const version = await currentVersion();
  // The other roles would spend the run indexing the events that were inserted in bulk.
  const settings = { WEIR_WORKER_ROLES: "persist,deliver" };
  await using weir = await install(version, undefined, settings, {
    databaseDelayMs: options.databaseDelayMs,
    servers: name === "rate" ? 2 : 1,
  });
  await using db = openBulkDatabase(weir.databaseUrl);
  await CASES[name]!({ ...options, weir, version, db });
}

async function measureTurns(bench: Bench): Promise<void> {
  const [backlog, limitMs] = [200_000, 500];
  await storeEvents(bench.db, backlog);
  const workload = await subscribe(bench, { backlog, groups: 1, timedSource: PUBLISHED });
  for (const scheduled of [0, 100_000]) {
    await fill(bench, SCHEDULE, [workload.subscription, scheduled]);
    const { waits, perSecond } = await timeOtherGroups(bench, workload);
    const p99 = percentile(waits, 0.99);
    printRow({
      what: `another group's event behind ${backlog}, beside ${scheduled} groups with nothing due, ${bench.distance}`,
      measured: `p50 ${percentile(waits, 0.5)} ms, p99 ${p99} ms of ${waits.length} events`,
      ratio: `${p99} ms`,
      target: `≤ ${limitMs} ms`,
      isMet: p99 <= limitMs,
      notes: [`${perSecond.toFixed(0)} events/s were handled meanwhile`],
    });
  }
}

/** Publishes events of new groups while the backlog drains. The wait of one that is never handled is infinite. */
async function timeOtherGroups({ weir, version, seconds, rounds }: Bench, workload: Workload) {
  const client = createWeirClient(addressOf(weir));
  const publishFor = (duration: number) =>
    Promise.all(
      Array.from({ length: duration * PUBLISHED_PER_SECOND }, async (_, nth) => {
        await sleep((nth * 1_000) / PUBLISHED_PER_SECOND);
        const [id, sentAt] = [randomUUID(), Date.now()];
        await client.publish({ id, source: PUBLISHED, type: "password.reset", extensions: { customer: id } });
        return { id, sentAt };
      }),
    );
  await using consumers = await startConsumers(weir, version, workload);
  await consumers.ask();
  await publishFor(WARM_UP_SECONDS);
  const [before] = await consumers.ask();
  const sent = await publishFor(seconds * rounds);
  const [after] = await consumers.ask();
  const perSecond = ((after!.handled - before!.handled) * 1_000) / (Date.now() - sent[0]!.sentAt);
  await sleep(2_000);
  const [last] = await consumers.ask({ stop: true });
  return { waits: sent.map(({ id, sentAt }) => (last!.startTimes[id] ?? Infinity) - sentAt), perSecond };
}

async function measureGroups(bench: Bench): Promise<void> {
  // Every group still has a delivery at the end.
  const backlog = 10_000 + 2_000 * (WARM_UP_SECONDS + bench.seconds);
  await compareRates(bench, backlog, 0.8, {
    "without fair_by": {},
    "one group": { groups: 1 },
    "10,000 groups": { groups: 10_000 },
  });
}

async function measureBatches(bench: Bench): Promise<void> {
  await compareRates(bench, 15_000 * (WARM_UP_SECONDS + bench.seconds), 1, {
    "with consume and an empty handler": { options: {}, handlerMs: 0 },
    "batches of 500 that take 20 ms": { options: {}, handlerMs: 20, batchSize: 500 },
    "such batches with concurrency 10": { handlerMs: 20, batchSize: 500 },
  });
}

/** Drains a new subscription of each shape in every round, and compares the others with the first. */
async function compareRates(
  bench: Bench,
  backlog: number,
  atLeast: number,
  shapes: Readonly<Record<string, Partial<Shape>>>,
): Promise<void> {
  const { weir, version, db, seconds, rounds, distance } = bench;
  await storeEvents(db, backlog);
  const contenders = Object.entries(shapes).map(([what, shape]) => {
    async function measure(): Promise<number> {
      const { perSecond, micros } = await drain(
        weir,
        version,
        await subscribe(bench, { ...shape, backlog }),
        seconds,
      );
      process.stdout.write(
        `${what}: ${perSecond.toFixed(0)} events/s; µs of CPU per event: ${listRounded(micros)}\n`,
      );
      return perSecond;
    }
    return [what, measure] as const;
  });
  const [baseline, ...others] = Object.entries(await alternate(rounds, Object.fromEntries(contenders)));
  const [whose, theirs] = baseline!;
  for (const [what, ours] of others)
    printRatio({ what: `${what}, ${distance}`, unit: "events/s", target: { atLeast }, ours, theirs, whose });
}

async function measureRate(bench: Bench): Promise<void> {
  // In a shorter run, one permitted burst would show in the average.
  const [maxPerSecond, seconds] = [100, 25];
  const backlog = 2 * maxPerSecond * (WARM_UP_SECONDS + seconds);
  await storeEvents(bench.db, backlog);
  const workload = await subscribe(bench, { backlog, maxPerSecond, processes: 8, timedSource: "" });
  await using consumers = await startConsumers(bench.weir, bench.version, workload);
  await consumers.ask();
  const from = Date.now() + WARM_UP_SECONDS * 1_000;
  await sleep((WARM_UP_SECONDS + seconds) * 1_000);
  const times = (await consumers.ask({ stop: true })).flatMap(({ startTimes }) => Object.values(startTimes));
  const countFrom = (start: number, ms: number): number =>
    times.filter((time) => time >= start && time < start + ms).length;
  const average = Math.round(countFrom(from, seconds * 1_000) / seconds);
  const busiest = Math.max(...times.map((time) => countFrom(time, 1_000)));
  printRow({
    what: `max_per_second 100, with eight consumers and two servers, ${bench.distance}`,
    measured: `${average} events/s, and ${busiest} in the busiest second`,
    ratio: `${average} and ${busiest}`,
    target: "95 to 100, and ≤ 120",
    isMet: average >= 95 && average <= 100 && busiest <= 120,
  });
}

/** Creates a subscription with a backlog of the stored events. */
async function subscribe(bench: Bench, { groups, maxPerSecond, ...shape }: Shape): Promise<Workload> {
  const subscription = `bench-${randomUUID().slice(0, 8)}`;
  const value = {
    ...(groups !== undefined && { fairBy: "ext.customer" }),
    ...(maxPerSecond !== undefined && { maxPerSecond }),
  };
  await bench.weir.clients.subscriptions.createSubscription({
    subscriptionId: subscription,
    subscription: { filter: `source = "${PUBLISHED}"`, destination: { case: "pull", value } },
  });
  await fill(bench, QUEUE, [subscription, shape.backlog, groups]);
  return { subscription, handlerMs: HANDLER_MS, options: { concurrency: 10 }, ...shape };
}

async function fill({ db }: Bench, statement: string, values: unknown[]): Promise<void> {
  await db.pool.query(statement, values);
  await db.pool.query("vacuum analyze delivery.delivery");
  await db.pool.query("checkpoint");
}
