import { setTimeout as sleep } from "node:timers/promises";

import { decodeDeadLetter, deadLetterId } from "#core/dead-letters/dead-letter.ts";
import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { matchesIndexedRecord } from "#core/dead-letters/replay.ts";
import { partitionFor } from "#core/partition-key.ts";
import { readCopies } from "#event-log/dead-letters/copies.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type EventLog, type Producer, type ReceivedRecord } from "#event-log/log.ts";
import { type Topic } from "#event-log/topics.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { findDeadLetters, type IndexedDeadLetter } from "#postgres/dead-letters/dead-letters.ts";
import { type CopiedDeadLetter, pointAtCopies } from "#postgres/log/move.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { type MoveContext } from "./context.ts";

/** A record of a dead-letter topic, and what the index says about it. */
interface Indexed {
  readonly record: ReceivedRecord;
  /** The row of the dead letter that it holds, unless that was erased. */
  readonly row: IndexedDeadLetter | undefined;
  /** Also true if it was erased, or is listed as a foreign record. */
  readonly isKnown: boolean;
}

const FETCH_BYTES = 1_048_576;
const CONNECT_MS = 30_000;

/** Reads a log's dead-letter topic, and the copies of what it has deleted, one fetch at a time. */
async function* readIndexed(db: Database, { admin, topics }: EventLog): AsyncGenerator<readonly Indexed[]> {
  const topic = topics[1].name;
  if (!(await admin.hasTopic(topic))) return;
  for (const [partition, { start, end }] of await admin.logRanges(topic)) {
    for (let offset = 0n; offset < start;) {
      const copies = await readCopies(db, { topic, partition }, offset, start);
      if (copies.length === 0) break;
      yield await lookUp(db, copies);
      offset = copies.at(-1)!.offset + 1n;
    }
    for (let offset = start; offset < end;) {
      const fetched = await admin.readFrom({ topic, partition }, offset, FETCH_BYTES);
      if (fetched === undefined)
        throw new EventLogError(`Cannot read ${topic} partition ${partition} from offset ${offset}.`);
      yield await lookUp(db, fetched.records);
      offset = fetched.next;
    }
  }
}

async function lookUp(db: Database, records: readonly ReceivedRecord[]): Promise<readonly Indexed[]> {
  const named = records.map((record) => {
    const decoded = decodeDeadLetter(record.value ?? new Uint8Array());
    const letter = decoded.ok ? decoded.value : undefined;
    const asForeign = { group: "", topic: record.topic, partition: record.partition, offset: record.offset };
    return {
      record,
      letter,
      asForeign,
      name: letter ? { group: letter.group, ...letter.position } : asForeign,
    };
  });
  const names = named.flatMap(({ name, asForeign }) => [name, asForeign]);
  const find = async (withErased: boolean) =>
    new Map(
      (await findDeadLetters(db, names, { withErased })).map((row) => [formatDeadLetterName(row), row]),
    );
  const [rows, known] = [await find(false), await find(true)];
  return named.map(({ record, letter, name, asForeign }) => {
    const row = rows.get(formatDeadLetterName(name));
    return {
      record,
      row: row && letter && matchesIndexedRecord(letter, row) ? row : undefined,
      isKnown: [name, asForeign].some((each) => known.has(formatDeadLetterName(each))),
    };
  });
}

/** Whether this is the record that the index points at. A rewind writes a dead letter again. */
function isCurrent({ record, row }: Indexed): boolean {
  return row?.letterPosition?.partition === record.partition && row.letterPosition.offset === record.offset;
}

/** Counts the dead letters that the move copies, and the records of their topic that the index does not have yet. */
export async function countDeadLetters({
  db,
  from,
}: MoveContext): Promise<{ readonly toCopy: number; readonly unindexed: number }> {
  let [toCopy, unindexed] = [0, 0];
  for await (const fetched of readIndexed(db, from)) {
    toCopy += fetched.filter(isCurrent).length;
    unindexed += fetched.filter(({ isKnown }) => !isKnown).length;
  }
  return { toCopy, unindexed };
}

/** Whether Kafka's dead-letter topic has only what an interrupted move has copied, and none of that was erased since. */
export async function hasOnlyOwnCopies({ db, to }: MoveContext): Promise<boolean> {
  for await (const fetched of readIndexed(db, to))
    if (fetched.some(({ row }) => row === undefined)) return false;
  return true;
}

/**
 * Copies the dead letters that were not erased to Kafka, and points their rows at the copies. An interrupted move's copies
 * have the same keys, so compaction removes them.
 */
export async function copyDeadLetters(context: MoveContext, tx: Tx): Promise<void> {
  const { db, from, to, log } = context;
  const [, topic] = to.topics;
  const telemetry = createTelemetry(log);
  await using producer = to.createProducer({ ...context.producer, topics: [topic], telemetry });
  // If it is not connected by then, publishing fails and says why.
  await Promise.race([producer.ready, sleep(CONNECT_MS, undefined, { ref: false })]);
  for await (const fetched of readIndexed(db, from)) {
    const copies = fetched.filter(isCurrent).map(({ record, row }) => copy(producer, topic, record, row!));
    await pointAtCopies(tx, await Promise.all(copies));
  }
}

async function copy(
  producer: Producer,
  { name: topic, partitions }: Topic,
  { key, value, headers }: ReceivedRecord,
  row: IndexedDeadLetter,
): Promise<CopiedDeadLetter> {
  const partition = partitionFor(deadLetterId(row.group, row), partitions);
  for (;;) {
    // With its own timestamp, an old dead letter could be past Kafka's retention already.
    const result = await producer.publish({ topic, partition, key, value, headers, timestamp: Date.now() });
    if (result.outcome === "acknowledged") return { group: row.group, position: row, copy: result.position };
    if (result.outcome === "unknown" || result.cause !== "QUEUE_FULL")
      throw new EventLogError(`Copying ${formatDeadLetterName(row)} to ${topic} failed: ${result.detail}`);
    await producer.waitForCapacity();
  }
}
