import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";

import { inArray } from "../db/drizzle.ts";
import {
  insertDeadLetters,
  type DeadLetteredRecord,
  DEAD_LETTER_TEXT_BYTES,
  PREVIEW_BYTES,
} from "./insert.ts";
import { bulkRows } from "../db/bulk-rows.ts";
import { orm } from "../db/orm.ts";
import { checkpoints } from "../schema/tables/consumers.ts";
import { type Database } from "../db/pool.ts";
import { truncateText, replaceNul } from "../db/encoding/text.ts";
import { transaction, type Tx } from "../db/tx.ts";

/** The progress of a scan through one partition of the dead-letter topic. */
export interface DeadLetterScan {
  readonly next: bigint;
  /** When the scan began at the start of the log. */
  readonly beganAt: Date;
}

/** A record in the dead-letter topic that is not one of Weir's dead letters. */
export interface ForeignRecord extends LogPosition {
  /** Milliseconds since 1970. */
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  /** Why it is not a dead letter, in words for an operator. */
  readonly why: string;
}

/** What a range of the dead-letter topic contains that the index lacks. */
export interface Corrections {
  /** Dead letters that have no row, or whose row lacks attributes or points to an earlier position, each with its consumer group. */
  readonly deadLetters: readonly { readonly group: string; readonly record: DeadLetteredRecord }[];
  readonly foreign: readonly ForeignRecord[];
  /** The positions of the dead letters. An older worker lists one as foreign if it does not know its reason. */
  readonly notForeign?: readonly LogPosition[];
}

/** Returns the progress of a partition's scan, or undefined if it has never been scanned. */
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
 * Corrects the index and advances the scan, in one transaction. Returns false and writes nothing if another process has
 * advanced the scan in the meantime.
 */
export async function saveCorrections(
  db: Database,
  at: Pick<LogPosition, "topic" | "partition"> & {
    readonly before: DeadLetterScan | undefined;
    readonly after: DeadLetterScan;
  },
  { deadLetters, foreign, notForeign = [] }: Corrections,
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
    await tx.query({
      text: `delete from consumer.foreign_letter where topic = $1 and partition = $2 and "offset" = any($3::int8[])`,
      values: [topic, partition, notForeign.map(({ offset }) => offset)],
    });
    return true;
  });
}

const FOREIGN = bulkRows<ForeignRecord>({
  topic: ["text", ({ topic }) => topic],
  partition: ["int4", ({ partition }) => partition],
  offset: ["int8", ({ offset }) => offset],
  time: ["timestamptz", ({ timestamp }) => toMicrosWithin(timestamp)],
  why: ["text", ({ why }) => truncateText(replaceNul(why), DEAD_LETTER_TEXT_BYTES.detail)],
  value_size: ["int4", ({ value }) => value?.byteLength],
  key_preview: ["bytea", ({ key }) => key?.subarray(0, PREVIEW_BYTES)],
  preview: ["bytea", ({ value }) => value?.subarray(0, PREVIEW_BYTES)],
});

async function insertForeign(tx: Tx, records: readonly ForeignRecord[]): Promise<void> {
  if (records.length === 0) return;
  await tx.query({
    name: "reconciliation.foreign",
    text: `insert into consumer.foreign_letter (${FOREIGN.names}) select * from ${FOREIGN.unnest} on conflict do nothing`,
    values: FOREIGN.values(records),
  });
}

/** Deletes the rows of foreign records below `logStart`, which the log has deleted. */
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
 * Returns the records that are below their group's high-water mark, or whose partition has no checkpoint. A worker
 * accounts for the others, in the transaction that advances past them.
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
