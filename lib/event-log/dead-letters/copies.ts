import { type DeadLetter, decodeDeadLetter, encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type IndexedRecord, matchesIndexedRecord } from "#core/dead-letters/replay.ts";
import { type LogPosition } from "#core/event.ts";
import { type Result } from "#core/reason.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { and, sql } from "#postgres/db/drizzle.ts";
import { encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { orm, type Queryable } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type IndexedDeadLetter } from "#postgres/dead-letters/dead-letters.ts";
import { IS_UNRESOLVED } from "#postgres/dead-letters/resolution.ts";
import { readIndexVersion } from "#postgres/dead-letters/version.ts";
import { deadLetters } from "#postgres/schema/tables/dead-letters.ts";

import { type Admin, type ReceivedRecord, type TopicPartition } from "../log.ts";
import { decodeBatch, encodeBatch } from "../postgres/batch-format.ts";
import { type Topic } from "../topics.ts";
import { createDeadLetterBulkReader } from "./bulk-reader.ts";

// An unresolved dead letter outlives its topic's retention as a copy in PostgreSQL, which a trigger deletes when the dead
// letter is resolved or erased. Kafka can delete a record at any time, so the copy is made as soon as possible.

/** How long one round may copy, so that a backlog does not hold up the other maintenance. */
const ROUND_MS = 10_000;
/** How soon a record that the topic did not have is looked for again, in case it was missing only for a while. */
const RETRY_MISSING_MS = HOUR_MS;
const PAGE_ROWS = 1_000;
const FETCH_BYTES = 1_048_576;

/** SQL: the copy of a row of consumer.dead_letter. Two rows have one position if Kafka has reused an offset. */
const COPY_OF_ROW = `
select record from event_log.dead_letter_copy as copy
where (copy.topic, copy.partition, copy."offset") = (letter_topic, letter_partition, letter_offset)
  and row_recorded_at in (recorded_at, '-infinity')`;
// `offset 0` keeps this a lookup for each row, whatever the statistics say.
const NEEDS_COPY = `${IS_UNRESOLVED} and not exists (${COPY_OF_ROW} offset 0)`;
const IS_NAMED = `(group_id, topic, partition, "offset") = ($1, $2, $3, $4)`;

// The lock ensures that no copy survives a concurrent erasure, which either comes first and prevents the copy, or comes
// second and deletes it. If a crash undoes the commit, the copy is made again.
const SAVE = `
insert into event_log.dead_letter_copy (topic, partition, "offset", row_recorded_at, record)
select letter_topic, letter_partition, letter_offset, recorded_at, $6
from consumer.dead_letter, set_config('synchronous_commit', 'off', true)
where ${IS_NAMED} and recorded_at = $5 and ${IS_UNRESOLVED} for share of dead_letter skip locked
on conflict do nothing`;

/** One pass over the index, which can take several rounds. */
interface Pass {
  /** The version of the index when the pass began. */
  readonly version: string | undefined;
  /** The last position in the dead-letter topic that the pass has handled. */
  after: { readonly partition: number; readonly offset: bigint };
  /** When another pass is due even if the index has not changed, on the monotonic clock. */
  repeatAt: number;
}

/**
 * Returns a function that copies the unresolved dead letters that have no copy, for about ten seconds. Each call continues
 * where the last one stopped, so a record that cannot be read does not block the others. Several workers can run it at once.
 * Once everything is copied, a call reads no dead letter until the index changes.
 */
export function createCopier(
  db: Database,
  admin: Admin,
  topic: Pick<Topic, "name" | "partitions">,
): (signal: AbortSignal) => Promise<void> {
  let unfinished: Pass | undefined;
  let finished: Pass | undefined;
  return async (signal) => {
    const version = await readIndexVersion(db);
    const isUnchanged = version !== undefined && version === finished?.version;
    if (isUnchanged && performance.now() < finished!.repeatAt) return;
    unfinished ??= { version, after: { partition: 0, offset: -1n }, repeatAt: Infinity };
    const pass = unfinished;
    const until = performance.now() + ROUND_MS;
    const reader = createDeadLetterBulkReader(admin, topic);
    for (let count = PAGE_ROWS; count === PAGE_ROWS;) {
      const isAhead = sql`(letter_partition, letter_offset) > (${pass.after.partition}, ${pass.after.offset})`;
      const rows = await orm(db.pool)
        .select()
        .from(deadLetters)
        .where(and(isAhead, sql.raw(`letter_offset is not null and ${NEEDS_COPY}`)))
        .orderBy(sql`letter_partition, letter_offset, recorded_at desc`)
        .limit(PAGE_ROWS);
      for (const row of rows) {
        pass.after = { partition: row.letterPartition!, offset: row.letterOffset! };
        // The next pass checks this copy, because an error or a lock may prevent it, or a crash may undo it.
        const { repeatAt } = pass;
        pass.repeatAt = 0;
        const read = await reader.read({ ...row, letterPosition: { ...pass.after, topic: row.letterTopic } });
        const indexed = {
          ...row,
          valueSize: row.valueSize ?? undefined,
          preview: row.preview ?? Buffer.of(),
        };
        if (isRecordOf(indexed, read)) {
          const record = { ...encodeDeadLetter(read.value), timestamp: Number(row.time / 1_000n) };
          await db.pool.query(SAVE, [
            ...nameOf(row),
            encodeTimestamptz(row.recordedAt),
            encodeBatch([record]),
          ]);
        } else pass.repeatAt = Math.min(repeatAt, performance.now() + RETRY_MISSING_MS);
        if (signal.aborted || performance.now() >= until) return;
      }
      count = rows.length;
    }
    finished = pass;
    unfinished = undefined;
  };
}

/** What {@link orCopy} needs of a row of the dead-letter index. */
export type CopyLookup = DeadLetterIdentity & IndexedRecord & Pick<IndexedDeadLetter, "state">;

/** Returns what was read from the topic if that is the row's dead letter, and otherwise its copy, if it has one. */
export async function orCopy(
  target: Queryable,
  row: CopyLookup,
  read: Result<DeadLetter> | undefined,
): Promise<Result<DeadLetter> | undefined> {
  if (row.state !== "UNRESOLVED" || isRecordOf(row, read)) return read;
  const { rows } = await target.query({
    text: `select (${COPY_OF_ROW} limit 1) as record from consumer.dead_letter where ${IS_NAMED}`,
    values: nameOf(row),
  });
  const { record } = (rows[0] ?? {}) as { readonly record?: Buffer | null };
  return record ? decodeDeadLetter(decodeBatch(record, row, 0n)[0]!.value!) : read;
}

const FIRST_UNCOPIED = `
select min(letter_offset) as "offset" from consumer.dead_letter
where letter_topic = $1 and letter_partition = $2 and letter_offset >= $3 and ${NEEDS_COPY}`;

/** Returns the offset of the first unresolved dead letter that has no copy, from a position of the dead-letter topic on. */
export async function findUncopied(db: Database, from: LogPosition): Promise<bigint | undefined> {
  const values = [from.topic, from.partition, from.offset];
  const { offset } = (await db.pool.query<{ offset: string | null }>(FIRST_UNCOPIED, values)).rows[0]!;
  return offset === null ? undefined : BigInt(offset);
}

const READ = `
select distinct on ("offset") "offset", record from (
  select "offset", record, row_number() over earlier as number, sum(octet_length(record)) over earlier as bytes
  from event_log.dead_letter_copy where topic = $1 and partition = $2 and "offset" >= $3 and "offset" < $4
  window earlier as (order by "offset" rows unbounded preceding) order by "offset" limit ${PAGE_ROWS}
) as ahead where number = 1 or bytes <= ${FETCH_BYTES} order by "offset"`;

/** Returns the first copies in the offset range [from, to): about 1 MiB, but at least one if there is any. */
export async function readCopies(
  db: Database,
  at: TopicPartition,
  from: bigint,
  to: bigint,
): Promise<readonly ReceivedRecord[]> {
  const values = [at.topic, at.partition, from, to];
  const { rows } = await db.pool.query<{ offset: string; record: Buffer }>(READ, values);
  return rows.flatMap(({ offset, record }) => decodeBatch(record, at, BigInt(offset)));
}

function isRecordOf(
  row: IndexedRecord,
  read: Result<DeadLetter> | undefined,
): read is Extract<Result<DeadLetter>, { ok: true }> {
  return read?.ok === true && matchesIndexedRecord(read.value, row);
}

function nameOf({ group, topic, partition, offset }: DeadLetterIdentity): unknown[] {
  return [group, topic, partition, offset];
}
