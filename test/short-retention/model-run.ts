import { type Socket } from "node:net";
import { expect, vi } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { erase, rewind } from "../support/erasures/fixture.ts";
import { type TestCluster } from "../support/opensearch.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { createRandom, type Random } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { shortRule } from "../support/retention.ts";
import {
  createStoreDatabase,
  DAY_MS,
  HOUR_MS,
  maintain,
  MONTH,
  storedEvents,
  storeOf,
  sumsFromGroups,
  sumsOf,
} from "../support/short-retention.ts";
import { Model, type ModelEvent, type Run } from "./model.ts";
import { expectForecasts, expectNothingAhead, expectRemovalsKnown } from "./reports.ts";

// A real Weir stores, delivers, erases and rolls up. The test runs the retention beside it, with a clock of its own. Most steps pass a
// day. The others are outages, one of them over a month's end, and runs with a wrong clock or by a worker with other settings.
// WEIR_FUZZ_SEED tries other cases.

/** Retention never trusts a clock that is ahead of the real one, so the test starts early enough for all its jumps. */
const START = periodOfSize(MONTH - 1, "month").from;
const PLAIN = { days: 1, clockDays: 0, disagrees: false };
const OUTAGE = { ...PLAIN, days: 13 };
/** In the order of a seed, these follow the outage. */
const LATER_STEPS = [
  ...Array.from({ length: 9 }, () => PLAIN),
  { ...PLAIN, days: 9 },
  { ...PLAIN, clockDays: 40 },
  { ...PLAIN, clockDays: 5 },
  { ...PLAIN, clockDays: -35 },
  { ...PLAIN, clockDays: -4 },
  { ...PLAIN, disagrees: true },
  { ...PLAIN, disagrees: true },
];
const soon = { timeout: 30_000, interval: 50 };
/** Some are the direct neighbours of a pattern's range. */
const SOURCES = [
  "/api",
  "/api",
  "/api/v2",
  "/apj",
  "/devices",
  "/devices/1",
  "/devices/2",
  "/devices0",
  "/orders",
];
const RULES = [
  shortRule(2, "/api", "/devices/*"),
  shortRule(1, "/api", "/devices/*"),
  shortRule(3, "/devices/1"),
  shortRule(2, "/api*"),
  KEEP_FOREVER,
];
/** The deliveries of this type wait until the end of the test. */
const WAITING = "alarm";

/** `chanceOfFar` is how often an event is up to 35 days ahead, or an import from as long ago. */
function createEvents(
  random: Random,
  now: number,
  name: string,
  count: number,
  chanceOfFar = 0,
): ModelEvent[] {
  return Array.from({ length: count }, (_, index) => {
    const daysNear = random.chance(0.3) ? random.below(9) : 0;
    const daysLate = random.chance(chanceOfFar) ? random.below(71) - 35 : daysNear;
    // Few different times, so that events of different sources share them. Midnight is among them.
    const time =
      (Math.floor(now / DAY_MS) - daysLate) * DAY_MS + random.pick([0, HOUR_MS + 1, 9 * HOUR_MS, DAY_MS - 1]);
    const type = random.pick([WAITING, "reading", "order", `rare-${name}`]);
    return { id: `${name}-${index}`, source: random.pick(SOURCES), type, time, amount: random.below(1_000) };
  });
}

function publish(to: TestSubscription, events: readonly ModelEvent[]): Promise<void> {
  return to.publish(
    ...events.map(({ id, source, type, time, amount }) => ({
      id,
      source,
      type,
      time: new Date(time).toISOString(),
      severitynumber: String(1 + (amount % 24)),
      data: JSON.stringify({ amount }),
      ...(amount % 3 === 0 && { weiridempotencykey: id }),
    })),
  );
}

/** Runs a worker's maintenance, and kills its connection at a statement. Returns whether it had finished before that. */
async function maintainUntilKilled(
  url: string,
  cluster: TestCluster | undefined,
  { own, confirmed, clock }: Omit<Run, "isComplete">,
  statements: number,
): Promise<boolean> {
  await using db = openDatabase(url, { settings: sessionSettingsOf(cluster?.config) });
  const killed = new AbortController();
  let left = statements;
  db.pool.on("connect", (client) => {
    const { stream } = (client as unknown as { connection: { stream: Socket } }).connection;
    // Each response counts, so the kill also comes just before or after a commit.
    stream.on("data", () => {
      left -= 1;
      if (left !== 0) return;
      killed.abort();
      stream.destroy();
    });
  });
  await maintain(db, own, clock, { cluster, confirmed, signal: killed.signal }).catch((error: unknown) => {
    if (!killed.signal.aborted) throw error;
  });
  return !killed.signal.aborted;
}

async function expectTotalsToAgree(
  db: Database,
  cluster: TestCluster | undefined,
  model: Model,
): Promise<void> {
  const store = storeOf(db, cluster);
  const query = {
    filter: filterOf("time < now-1d"),
    now: Date.now(),
    visibility: ALL_EVENTS,
    order: "time desc",
  } as const;
  const countsOf = ({ values }: { values: readonly { value: string; count: number }[] }) =>
    Object.fromEntries(values.map(({ value, count }) => [value, count]));
  const expected = [model.countsBy("type"), model.countsBy("source")];
  expect((await store.count({ ...query, limit: 1e6 })).value).toBe(model.stored.size);
  const facets = await store.facets({ ...query, fields: ["type", "source"], values: 100 });
  expect(facets.value.map(countsOf)).toEqual(expected);
  const hours = { firstHour: START / HOUR_MS - 20 * 24, endHour: START / HOUR_MS + 95 * 24, values: 100 };
  for (const intervalHours of [12, 24]) {
    const { types, sources } = await store.overview({ visibility: ALL_EVENTS, ...hours, intervalHours });
    expect([countsOf(types), countsOf(sources)]).toEqual(expected);
  }
  const sums = cluster === undefined ? sumsFromGroups(db, "time < now-1d") : sumsOf(store, "time < now-1d");
  expect(await sums).toEqual(model.sums());
}

async function expectRemovalsOnRecord(
  db: Database,
  store: EventReader,
  { weir }: DeliveryFixture,
  model: Model,
): Promise<void> {
  const parts = await listShortParts(db);
  const isOnRecord = ({ source, time, type }: ModelEvent): boolean =>
    parts.some(
      ({ pattern, from, removedBefore = from, removedTypes }) =>
        source.startsWith(pattern.replace("*", "")) &&
        from <= time &&
        time < removedBefore &&
        removedTypes.includes(type),
    );
  expect(model.removed.filter((event) => !isOnRecord(event))).toEqual([]);
  let expired = 0n;
  let unaccounted = 0n;
  for (const [partition, { highWater: to, logSince }] of await readConsumedPartitions(db, weir)) {
    const range = { group: weir.group, topic: weir.topic, partition, from: 0n, to, logSince };
    const audit = await accountFor(db, store, range, AbortSignal.timeout(30_000));
    expired += audit.expired;
    unaccounted += audit.unaccounted;
  }
  expect({ expired, unaccounted }).toEqual({ expired: BigInt(model.removed.length), unaccounted: 0n });
}

/** Pulls and acknowledges everything, and returns the id and amount of each event. */
async function drain({ clients }: DeliveryFixture, subscription: string): Promise<string[]> {
  const pulled: string[] = [];
  for (;;) {
    const { deliveries } = await clients.deliveries.pullDeliveries({ subscription, maxCount: 100 });
    if (deliveries.length === 0) return pulled;
    for (const { event } of deliveries) {
      const { id, data } = event!.cloudEvent!;
      pulled.push(`${id} ${(JSON.parse(String(Buffer.from(data.value as string))) as ModelEvent).amount}`);
    }
    await clients.deliveries.ackDeliveries({ subscription, ackIds: deliveries.map(({ ackId }) => ackId) });
  }
}

/** Checks every step against the model. Without a cluster, PostgreSQL keeps the events. */
export async function expectToFollowModel(cluster?: TestCluster): Promise<void> {
  const random = createRandom(SEED);
  await using receiver = await startReceiver();
  await using database = await createStoreDatabase(cluster);
  const { db } = database;
  await using fixture = await startDeliveryFixture({
    serve: true,
    databaseUrl: database.url,
    env: { WEIR_TIME_BEHIND: "300d", ...cluster?.env },
  });
  const store = storeOf(db, cluster);
  const { clients } = fixture;
  const hook = await fixture.webhook({ url: receiver.url }, { filter: "data.amount:*" });
  const queue = await fixture.pull({}, { filter: `type = ${WAITING}` });
  const model = new Model();
  const published: ModelEvent[] = [];
  async function send(events: readonly ModelEvent[]): Promise<void> {
    model.add(events);
    published.push(...events);
    await publish(hook, events);
  }
  const untilDelivered = () =>
    vi.waitFor(() => expect(new Set(receiver.eventIds()).size).toBe(published.length), soon);

  const later = LATER_STEPS.map((each) => ({ each, rank: random.below(1_000) })).toSorted(
    (a, b) => a.rank - b.rank,
  );
  const steps = [PLAIN, PLAIN, PLAIN, OUTAGE, ...later.map(({ each }) => each), PLAIN];
  let rule = RULES[0]!;
  let now = START + 17 * DAY_MS + 12 * HOUR_MS;
  for (const [step, { days, clockDays, disagrees }] of steps.entries()) {
    now += days * DAY_MS;
    if (step > 6 && random.chance(0.2)) rule = random.pick([RULES[0]!, ...RULES]);
    // After an outage, the events that have waited are stored before any maintenance.
    if (days > 1) await send(createEvents(random, now, `${step}.waiting`, 12));
    expect(model.observe(await storedEvents(db, cluster), now)).toEqual([]);
    await confirmRule(db, rule);
    await expectForecasts(db, store, model, rule);

    const run = {
      confirmed: rule,
      own: disagrees ? random.pick(RULES) : rule,
      clock: now + clockDays * DAY_MS,
    };
    const statements = step > 0 && random.chance(0.4) ? 20 + random.below(400) : Infinity;
    const meanwhile = Array.from({ length: step === 0 ? 0 : 4 }, (_, batch) =>
      createEvents(random, now, `${step}.${batch}`, 4),
    );
    const victim = random.chance(0.3) ? random.pick([...model.stored.values()]) : undefined;
    const [isComplete] = await Promise.all([
      maintainUntilKilled(database.url, cluster, run, statements),
      (async () => {
        for (const events of meanwhile) await send(events);
      })(),
      victim && erase(clients, `id = "${victim.id}"`),
    ]);
    if (victim !== undefined) victim.isErased = true;
    expect(model.observe(await storedEvents(db, cluster), now, { ...run, isComplete })).toEqual([]);
    await expectForecasts(db, store, model, rule);
    await expectRemovalsKnown(db, store, fixture.weir.topic, model);
    if (isComplete && clockDays === 0) await expectNothingAhead(db, model, now);
    await expectTotalsToAgree(db, cluster, model);
    await expectRemovalsOnRecord(db, store, fixture, model);

    await send(createEvents(random, now, `${step}`, 24, 0.1));
    // A stored event is a duplicate, whatever has expired around it.
    await publish(hook, [random.pick([...model.stored.values()])]);
    if (random.chance(0.6) && cluster === undefined) await rollUp(db);
    if (random.chance(0.6) && cluster === undefined) await groupRows(db, { extensions: [], minOffsets: 1 });
    await untilDelivered();
    if (random.chance(0.15)) await rewind(clients);
    if (random.chance(0.25) || step === steps.length - 1) {
      const request = {
        subscription: hook.name,
        since: { seconds: 1n },
        allowRepeats: true,
        mode: RecoveryMode.MISSING,
        dryRun: false,
      };
      await untilCompleted(clients, (await clients.deliveries.recoverDeliveries(request)).recovery!);
    }
    expect(model.observe(await storedEvents(db, cluster), now)).toEqual([]);
  }

  expect(model.removed.length).toBeGreaterThan(20);
  await expectTotalsToAgree(db, cluster, model);
  await expectRemovalsOnRecord(db, store, fixture, model);
  // It comes after whatever the last backfill has queued.
  await send(createEvents(random, START, "last", 1));
  await untilDelivered();
  expect(receiver.eventIds().toSorted()).toEqual(published.map(({ id }) => id).toSorted());
  const waiting = published.filter(({ type, isErased }) => type === WAITING && !isErased);
  expect((await drain(fixture, queue.name)).toSorted()).toEqual(
    waiting.map(({ id, amount }) => `${id} ${amount}`).toSorted(),
  );
}
