import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type StoredEvent } from "#core/event.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { announceSubscriptionChange } from "#postgres/subscriptions/wakeups.ts";

import { cpuSince, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { describeLoad, listRounded, printRow } from "../support/report.ts";
import { currentVersion } from "../support/versions.ts";
import { EVENT_HASH, openBulkDatabase } from "./platform.ts";

// `npm run bench -- expectations`: half of the stored events are invoices, and all but one in 1,000 of those are followed by a
// payment with the same subject. A worker checks some of the invoices. Then two Weirs are left idle, of which one has deliveries that
// wait for their deadline.

const TARGET_PER_SECOND = 1_000;
const HOUR_MS = 3_600_000;
const BATCH = 2_000;
/** An idle Weir has slowed its loops down after this long. */
const SETTLE_MS = 15_000;

const QUEUE = `
insert into delivery.delivery
  (subscription, source, event_id, occurred_at, event_hash, data_size, stored_at, created_at, queued_at, due_at, not_before, age_from)
select key, source, id, occurred_at, ${EVENT_HASH}, data_size, occurred_at, occurred_at, occurred_at, due, due, due
from events.event, (select key from delivery.subscription) as subscription,
  lateral (select occurred_at + interval '1 min' as due) as times
where type = 'invoice.created' and "offset" >= $1 and "offset" < $2 order by "offset"`;

// Nothing reads their events.
const SCHEDULE = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, due_at, not_before, age_from)
select key, '/later', n, now(), gen_random_uuid(), 0, due, due, due
from delivery.subscription, generate_series(1, $1::int) as n, lateral (select now() + interval '1 d' + n * interval '1 ms' as due) as times`;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      events: { type: "string", default: "1000000" },
      checked: { type: "string", default: "50000" },
      "idle-seconds": { type: "string", default: "60" },
      only: { type: "string" },
    },
  });
  const count = positive(values, "events");
  process.stdout.write(`Load ${describeLoad()}; Node.js ${process.version}\n\n`);
  const parts = choose(values.only, ["checks", "idle"]);
  if (parts.includes("checks")) await measureChecks(count, positive(values, "checked"));
  if (parts.includes("idle")) await compareIdle(count, positive(values, "idle-seconds"));
}

async function start(
  stack: AsyncDisposableStack,
  countsRoundTrips: boolean,
): Promise<[Installation, Database]> {
  const weir = stack.use(
    await install(await currentVersion(), undefined, {}, { serve: true, countsRoundTrips }),
  );
  await weir.clients.subscriptions.createSubscription({
    subscriptionId: "settled",
    subscription: {
      filter: "type = invoice.created",
      expect: { filter: "type = invoice.paid OR type = invoice.failed", within: { seconds: 60n } },
    },
  });
  return [weir, stack.use(openBulkDatabase(weir.databaseUrl))];
}

async function measureChecks(count: number, checked: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const [weir, db] = await start(stack, false);
  const storedPerSecond = await store(db, count);

  // From the middle, so that half of the events are newer and half older.
  const from = Math.floor(count / 4) * 2;
  const { rowCount: queued } = await db.pool.query(QUEUE, [from, from + 2 * checked]);
  announceSubscriptionChange(db);
  const [before, seconds] = [weir.cpuSeconds(), await timeChecks(weir)];
  const overdue = await weir.count("select count(*) from delivery.delivery where finished_at is null");
  const perSecond = queued! / seconds;
  printRow({
    what: `checking ${queued!.toLocaleString("en")} invoices by subject, among ${count.toLocaleString("en")} events`,
    measured: `${Math.round(perSecond)}/s, ${overdue} overdue`,
    baseline: `${Math.round(storedPerSecond)}/s: inserting the events`,
    ratio: `${(perSecond / storedPerSecond).toFixed(2)}× the rate`,
    target: `${TARGET_PER_SECOND}/s`,
    isMet: perSecond >= TARGET_PER_SECOND && Math.abs(overdue - queued! / 1_000) < 1,
    notes: [`CPU seconds: ${listRounded(cpuSince(weir, before))}`],
  });
}

/** Two installations idle at the same time, so that both are equally far from their start. */
async function compareIdle(count: number, seconds: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const [[waiting, db], [empty]] = await Promise.all([start(stack, true), start(stack, true)]);
  await db.pool.query(SCHEDULE, [count]);
  await db.pool.query("vacuum analyze delivery.delivery");
  await db.pool.query("checkpoint");
  const [full, none] = await Promise.all([measureIdle(waiting, seconds), measureIdle(empty, seconds)]);
  const describe = ({ roundTrips, cpuMs }: typeof none) =>
    `${roundTrips} round trips to PostgreSQL, ${cpuMs} ms of CPU`;
  printRow({
    what: `${seconds} idle seconds, while ${count.toLocaleString("en")} deliveries wait for their deadline`,
    measured: describe(full),
    baseline: `${describe(none)}: with none`,
    ratio: `${(full.roundTrips / none.roundTrips).toFixed(2)}× the round trips, ${(full.cpuMs / none.cpuMs).toFixed(2)}× the CPU`,
    target: "at most 1.1× the round trips",
    isMet: full.roundTrips <= 1.1 * none.roundTrips,
  });
}

/** Stores the events of an hour that ended an hour ago, and returns how many that were a second. */
async function store(db: Database, count: number): Promise<number> {
  const [firstAt, startedAt] = [Date.now() - 2 * HOUR_MS, performance.now()];
  for (let at = 0; at < count; at += BATCH) {
    const offsets = Array.from({ length: Math.min(BATCH, count - at) }, (_, index) => at + index);
    const events = offsets.map((offset) => eventAt(offset, firstAt + Math.floor((offset * HOUR_MS) / count)));
    await transaction(db, (tx) => insertEvents(tx, events));
  }
  const perSecond = (1_000 * count) / (performance.now() - startedAt);
  await db.pool.query("vacuum analyze events.event");
  return perSecond;
}

function eventAt(offset: number, acceptTime: number): StoredEvent {
  const invoice = Math.floor(offset / 2);
  const followUp = invoice % 1_000 === 0 ? "invoice.viewed" : "invoice.paid";
  return {
    event: {
      id: String(offset),
      source: "/billing",
      type: offset % 2 === 0 ? "invoice.created" : followUp,
      subject: `invoices/${invoice}`,
      time: parseTimestamp(new Date(acceptTime).toISOString()),
      datacontenttype: "application/json",
      dataschema: undefined,
      extensions: new Map(),
      data: { bytes: Buffer.from(`{"cents":${invoice % 500}}`), protoType: undefined },
    },
    acceptTime,
    principal: "bench",
    traceParent: undefined,
    traceState: undefined,
    position: { topic: "bench", partition: 1_000, offset: BigInt(offset) },
  };
}

/** The seconds from when the worker takes the first delivery until it has judged the last. */
async function timeChecks(weir: Installation): Promise<number> {
  const firstDue =
    "select count(*) from (select from delivery.delivery where due_at > now() limit 1) as taken";
  while ((await weir.count(firstDue)) === 0) await sleep(20);
  const startedAt = performance.now();
  const unchecked =
    "select count(*) from (select from delivery.delivery where due_at is not null and overdue is null limit 1) as first";
  while ((await weir.count(unchecked)) > 0) await sleep(250);
  return (performance.now() - startedAt) / 1_000;
}

async function measureIdle(
  weir: Installation,
  seconds: number,
): Promise<{ roundTrips: number; cpuMs: number }> {
  const sum = (parts: Readonly<Record<string, number>>): number =>
    Object.values(parts).reduce((all, each) => all + each, 0);
  await sleep(SETTLE_MS);
  await weir.takeRoundTrips();
  const cpu = weir.cpuSeconds();
  await sleep(1_000 * seconds);
  return {
    cpuMs: Math.round(1_000 * sum(cpuSince(weir, cpu))),
    roundTrips: sum(await weir.takeRoundTrips()),
  };
}
