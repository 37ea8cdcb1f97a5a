import { inArray } from "drizzle-orm";

import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";

import { insertDeadLetters, type DeadLetteredRecord } from "../persist/accounting.ts";
import { type ElementType, type ElementValue, encodeArray } from "../db/binary-format.ts";
import { orm } from "../db/orm.ts";
import { checkpoints } from "../schema/tables/consumers.ts";
import { type Database } from "../db/pool.ts";
import { truncateText, DEAD_LETTER_TEXT_BYTES, PREVIEW_BYTES, replaceNul } from "../persist/record-values.ts";
import { transaction, type Tx } from "../db/tx.ts";

/** How far a partition of the dead-letter topic has been read. */
export interface DeadLetterScan {
  readonly next: bigint;
  /** When it was at the log's start. */
  readonly beganAt: Date;
}

/** A record of the dead-letter topic that is no dead letter of Weir's. */
export interface ForeignRecord extends LogPosition {
  /** Milliseconds since 1970. */
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  /** Why it is none, for a person. */
  readonly why: string;
}

/** What the records of a stretch of the dead-letter topic say that the index has not. */
export interface Corrections {
  /** Letters without a row, or whose row names an earlier place; with the groups that failed on their records. */
  readonly deadLetters: readonly { readonly group: string; readonly record: DeadLetteredRecord }[];
  readonly foreign: readonly ForeignRecord[];
}

/** Where the scan of a partition is; undefined where there was none. */
export async function findScan(
  db: Database,
  { topic, partition }: Pick<LogPosition, "topic" | "partition">,
): Promise<DeadLetterScan | undefined> {
  const { rows } = await db.pool.query<{ next_offset: string; began_at: Date }>({
    name: "reconciliation.scan",
    text: "select next_offset, began_at from consumer.letter_scan where topic = $1 and partition = $2",
    values: [topic, partition],
  });
  const [row] = rows;
  return row && { next: BigInt(row.next_offset), beganAt: row.began_at };
}

const ADVANCE_SCAN = `
insert into consumer.letter_scan as scan (topic, partition, next_offset, began_at) values ($1, $2, $3, $4)
on conflict (topic, partition) do update
set next_offset = excluded.next_offset, began_at = excluded.began_at, updated_at = now()
where scan.next_offset = $5`;

/**
 * Puts the index right and moves the scan, in one transaction. Answers false where another process has moved it meanwhile:
 * then nothing was written.
 */
export async function saveCorrections(
  db: Database,
  at: Pick<LogPosition, "topic" | "partition"> & {
    readonly before: DeadLetterScan | undefined;
    readonly after: DeadLetterScan;
  },
  { deadLetters, foreign }: Corrections,
): Promise<boolean> {
  return transaction(db, async (tx) => {
    const { topic, partition, before, after } = at;
    const { rowCount } = await tx.query({
      name: "reconciliation.move",
      text: ADVANCE_SCAN,
      values: [topic, partition, after.next, after.beganAt, before?.next],
    });
    if (rowCount !== 1) return false;
    for (const [group, ofGroup] of Map.groupBy(deadLetters, (deadLetter) => deadLetter.group)) {
      await insertDeadLetters(
        tx,
        group,
        ofGroup.map(({ record }) => record),
      );
    }
    await insertForeign(tx, foreign);
    return true;
  });
}

async function insertForeign(tx: Tx, records: readonly ForeignRecord[]): Promise<void> {
  if (records.length === 0) return;
  const list = <T extends ElementType>(
    type: T,
    valueOf: (record: ForeignRecord) => ElementValue<T>,
  ): Buffer => encodeArray(type, records.map(valueOf));
  await tx.query({
    name: "reconciliation.foreign",
    text: `insert into consumer.foreign_letter (topic, partition, "offset", time, why, value_size, key_preview, preview)
      select * from unnest($1::text[], $2::int4[], $3::int8[], $4::timestamptz[], $5::text[], $6::int4[], $7::bytea[], $8::bytea[])
      on conflict do nothing`,
    values: [
      list("text", ({ topic }) => topic),
      list("int4", ({ partition }) => partition),
      list("int8", ({ offset }) => offset),
      list("timestamptz", ({ timestamp }) => toMicrosWithin(timestamp)),
      list("text", ({ why }) => truncateText(replaceNul(why), DEAD_LETTER_TEXT_BYTES.detail)),
      list("int4", ({ value }) => value?.byteLength),
      list("bytea", ({ key }) => key?.subarray(0, PREVIEW_BYTES)),
      list("bytea", ({ value }) => value?.subarray(0, PREVIEW_BYTES)),
    ],
  });
}

/** Removes the rows of foreign records that have left the log, below `logStart`. */
export async function deleteExpiredForeign(
  db: Database,
  { topic, partition }: Pick<LogPosition, "topic" | "partition">,
  logStart: bigint,
): Promise<void> {
  await db.pool.query({
    name: "reconciliation.forget",
    text: 'delete from consumer.foreign_letter where topic = $1 and partition = $2 and "offset" < $3',
    values: [topic, partition, logStart],
  });
}

/**
 * Which of these records their group has passed: those at or beyond its high_water are a worker's to account for, in the
 * transaction that passes them. A record of a partition without a checkpoint counts as passed.
 */
export async function filterConsumed<T extends DeadLetterIdentity>(
  db: Database,
  records: readonly T[],
): Promise<readonly T[]> {
  if (records.length === 0) return [];
  const groups = [...new Set(records.map(({ group }) => group))];
  const rows = await orm(db.pool).select().from(checkpoints).where(inArray(checkpoints.group, groups));
  const highWaters = new Map(rows.map((row) => [partitionKey(row), row.highWater ?? 0n]));
  return records.filter((record) => {
    const highWater = highWaters.get(partitionKey(record));
    return highWater === undefined || record.offset < highWater;
  });
}

function partitionKey({ group, topic, partition }: Omit<DeadLetterIdentity, "offset">): string {
  return JSON.stringify([group, topic, partition]);
}
