import { type StoredEvent } from "#core/event.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { asReceived } from "#core/testing/record-message.ts";
import { createDeadLetterWriter } from "#event-log/dead-letters/writer.ts";
import { encodeRecord } from "#event-log/record.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { openLogAt } from "../../test/support/event-log/postgres-harness.ts";
import { silentLogger as log } from "../../test/support/logger.ts";
import { createBatchStore } from "../../workers/persist/batch-store.ts";
import { describeRatio, describeSpread, printRow } from "../support/report.ts";
import { spreadOf } from "../support/statistics.ts";
import { createEvents } from "./events.ts";
import { type Server } from "./store.ts";

const EVENTS = 20_000;

/** Stores the records of one partition as a worker does, and then as many that conflict with them. The log is in PostgreSQL. */
export async function measureConflicts(server: Server, rounds: number, batch: number): Promise<void> {
  const store = await server.createStore("conflicts", new Date());
  await using db = store.open(2);
  await using eventLog = openLogAt(store.url);
  await eventLog.ensureTopics(log);
  const [group, topic, partition] = ["weir.persist.v1", POSTGRES_TOPICS.events, 0];
  const [letters, telemetry] = [eventLog.topics[1], createTelemetry(log)];
  await using producer = eventLog.createProducer({ topics: [letters], telemetry });
  const batches = createBatchStore({
    db,
    store: createEventStore(db),
    writeDeadLetter: createDeadLetterWriter({ producer, topic: letters, group }),
    hints: { passed: () => {} },
    telemetry,
    log,
  });
  const claim = await takeOver(db, { group, topic, partition, owner: "bench" });
  const { signal } = new AbortController();
  let next = 0n;

  async function perSecond(events: readonly StoredEvent[]): Promise<number> {
    const records = events.map((each, index) => ({
      ...asReceived(encodeRecord(each, topic, 1)),
      topic,
      partition,
      offset: next + BigInt(index),
      timestamp: each.acceptTime,
    }));
    const began = performance.now();
    for (let at = 0; at < records.length; at += batch)
      next = await batches.store(claim, next, records.slice(at, at + batch), signal);
    return (records.length * 1_000) / (performance.now() - began);
  }

  const [usual, conflicts]: [number[], number[]] = [[], []];
  for (let round = 0; round < rounds; round++) {
    const events = createEvents(round * EVENTS, EVENTS, Date.now());
    usual.push(await perSecond(events));
    conflicts.push(
      await perSecond(events.map((each) => ({ ...each, event: { ...each.event, type: "other" } }))),
    );
  }
  const { length } = await store.query("select from consumer.dead_letter");
  if (length !== rounds * EVENTS) throw new Error(`Only ${length} conflicts became dead letters.`);
  const ratio = spreadOf(conflicts.map((rate, round) => rate / usual[round]!));
  printRow({
    what: "batches of conflicts, which become dead letters, one partition",
    measured: `${describeSpread(spreadOf(conflicts))} records/s`,
    baseline: `${describeSpread(spreadOf(usual))} records/s: new events, also decoded from their records`,
    ratio: describeRatio(ratio),
    target: "≥ 10 %",
    isMet: ratio.median >= 0.1,
  });
}
