import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { createEventStore, createStoreMaintenance } from "#event-store/postgres/index.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { cloudEvent } from "../../sdk/node.ts";
import { silentLogger as log } from "../../test/support/logger.ts";
import { expireShortEvents } from "../../workers/retention/expire.ts";
import { openBulkDatabase } from "../deliveries/platform.ts";
import { createBatches } from "../pipeline/load.ts";
import { measureStoring, poll, UNSUMMARISED } from "../pipeline/measure.ts";
import { type Installation } from "../support/installation.ts";
import { printRow } from "../support/report.ts";
import { timed } from "../support/rounds.ts";
import { installWith, SHORT_SOURCES } from "./installation.ts";

// Today is the only day that has a table on every date, so the benchmark fills it and then expires it. Every eleventh event
// is an order, which stays. The events come from a topic of their own, and all their offsets must be recorded as expired.

const TOPIC = "bench.filled";
/** The index of offsets has no topic, so this differs from the partitions of the real topic. */
const LOG_PARTITION = 99;
const ORDERS = "/orders";
const SAMPLE_BATCHES = 4;

// The copies have no search terms, which would only slow the filling down.
const FILL = `
with sample as (select *, row_number() over () - 1 as nth, count(*) over () as samples from events.event where source like '/acme/%')
insert into events.event (occurred_at, receive_time, "offset", partition, data_size, severity, source, id, type, subject, datacontenttype,
  topic, principal, tags, extensions, data, data_form, terms)
select time, time, n, ${LOG_PARTITION}, data_size, severity, case when n % 11 = 0 then '${ORDERS}' else '/acme/shops/' || 10 + n % 20 end, n, type, subject,
  datacontenttype, '${TOPIC}', principal, tags, extensions, data, data_form, '{}'
from generate_series(0, $2::int - 1) as n join sample on nth = n % (select max(samples) from sample),
  date_trunc('milliseconds', $1::timestamptz + interval '24 hours' * (n::float8 / $2::int)) as time`;

async function fillToday(weir: Installation, db: Database, midnight: Date, rows: number): Promise<void> {
  await measureStoring(weir, { warmUp: [], batches: createBatches(SAMPLE_BATCHES)(SAMPLE_BATCHES) });
  await takeOver(db, { group: TOPIC, topic: TOPIC, partition: LOG_PARTITION, owner: "bench" });
  await db.pool.query(FILL, [midnight, rows]);
  await db.pool.query("update consumer.checkpoint set next_offset = $1, high_water = $1 where topic = $2", [
    rows,
    TOPIC,
  ]);
  await db.pool.query("vacuum (analyze) events.event");
  // An idle worker would take a while to notice the rows.
  await storeOne(weir);
  await poll(async () => (await weir.count(UNSUMMARISED)) < 2_048, 500);
  await db.pool.query("checkpoint");
}

async function storeOne({ clients }: Installation): Promise<void> {
  const event = cloudEvent({
    id: randomUUID(),
    source: ORDERS,
    type: "order",
    time: new Date(),
    data: { amount: 1 },
  });
  await clients.ingest.createEvent({ event, waitFor: Stage.STORED });
}

/** Repeats a call with pauses until the signal is aborted, and returns the milliseconds that each call took. */
async function probe(
  call: () => Promise<unknown>,
  pauseMs: number,
  signal: AbortSignal,
): Promise<readonly number[]> {
  const took: number[] = [];
  while (!signal.aborted) {
    took.push(await timed(1, call));
    await sleep(pauseMs);
  }
  return took;
}

/** Expires a day with so many events, while single events are stored and the day's orders are erased. */
export async function measureExpiry(events: number): Promise<void> {
  await using weir = await installWith("long and short");
  await using db = openBulkDatabase(weir.databaseUrl);
  await using erasing = openBulkDatabase(weir.databaseUrl);
  const today = periodOfSize(Date.now(), "day");
  await fillToday(weir, db, new Date(today.from), Math.round(events * 1.1));

  const { rows: orders } = await db.pool.query<{ id: string; time: Date }>(
    `select id, occurred_at as time from events.event where source = '${ORDERS}' and topic = '${TOPIC}' order by random() limit 10000`,
  );
  const store = createEventStore(db);
  async function eraseOne(): Promise<void> {
    const { id, time } = orders.pop()!;
    const key = {
      source: ORDERS,
      eventId: id,
      occurredAt: BigInt(time.getTime()) * 1_000n,
      eraseTime: Date.now(),
    };
    await transaction(erasing, (tx) => store.erase(tx, [key]));
  }
  const limits = { timeBehindMs: 0, maxPartitions: 100, readRetention: async () => KEEP_FOREVER };
  const expiry = {
    db,
    store: createStoreMaintenance({ db, log, telemetry: createTelemetry(log), ...limits }),
    events: store,
    cutoff: new Date(today.before),
    log: { topic: TOPIC, starts: new Map() },
    signal: new AbortController().signal,
  };

  const done = new AbortController();
  const [stored, erased, tookMs] = await Promise.all([
    probe(() => storeOne(weir), 10, done.signal),
    probe(eraseOne, 250, done.signal),
    timed(1, () => expireShortEvents(expiry, { days: 0, sources: SHORT_SOURCES }, expiry.cutoff)).finally(
      () => done.abort(),
    ),
  ]);
  const left = await weir.count(
    `select count(*) from events.event where topic = '${TOPIC}' and source <> '${ORDERS}'`,
  );
  if (left > 0) throw new Error(`${left} events did not expire.`);
  for (const [what, took, limitMs] of [
    ["from publishing an event until it is stored", stored, 1_000],
    ["erasing an event", erased, 5_000],
  ] as const) {
    const longest = Math.round(Math.max(...took));
    printRow({
      what: `the longest time ${what}, while ${events} events expire`,
      measured: `${longest} ms among ${took.length} calls`,
      ratio: `${longest} ms`,
      target: `≤ ${limitMs} ms`,
      isMet: longest <= limitMs,
      notes: [`the expiry took ${(tookMs / 1_000).toFixed(1)} s, with its clean-up`],
    });
  }
}
