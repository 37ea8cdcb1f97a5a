import type pg from "pg";

import { type LogPosition } from "#core/event.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { type RecordedEvent } from "#core/outbox/recorded-event.ts";
import { BUCKETS } from "#core/outbox/tables-sql.ts";

import { type Statement } from "../db/pipeline.ts";
import { type Tx } from "../db/tx.ts";
import { EVENT_COLUMNS, MAX_READ_BYTES, textFromUtf8, TIME_TEXT } from "./columns.ts";
import { type OutboxDatabase } from "./database.ts";

/** A pending entry that this transaction has locked. */
export interface ClaimedEntry {
  /** Its physical address, which cannot change while it is locked. */
  readonly rowId: string;
  readonly seq: string;
  readonly bucket: number;
  /** Equal for entries with the same partition key. */
  readonly keyHash: string;
  readonly failures: number;
  /** The size of its attributes and payload in bytes. */
  readonly size: number;
  /** When it was recorded, in milliseconds since 1970 by this process's clock, whatever the outbox's clock says. */
  readonly recordTime: number;
  /** Undefined if it is too large to read. */
  readonly event: RecordedEvent | undefined;
}

/** An entry that the log has acknowledged. */
export interface PublishedEntry {
  readonly entry: ClaimedEntry;
  readonly position: LogPosition;
}

/** An entry whose own event was rejected. */
export interface RejectedEntry {
  readonly entry: ClaimedEntry;
  readonly error: string;
  /** No limit that can be configured would let it pass. */
  readonly isPermanent: boolean;
}

/** What to claim. */
export interface Claim {
  readonly firstBucket: number;
  readonly limit: number;
}

type ClaimedRow = Omit<ClaimedEntry, "event" | "recordTime"> & RecordedEvent & { readonly ageMs: number };

/** The type of the event that reports a poisoned entry. */
const POISONED_TYPE = "weir.outbox.poisoned";

/** A claim ends with the entry that takes it past this size. */
const MAX_CLAIM_BYTES = 16 * 1024 * 1024;

const ifReadable = (column: string): string =>
  `case when size <= ${MAX_READ_BYTES} then ${column} end as ${column}`;

const AGE_MS = `case when isfinite(recorded_at)
  then greatest(date_part('epoch', clock_timestamp() - recorded_at), 0) * 1000 else 0 end`;

// weir.claim does not return the time at which an entry was recorded.
const CLAIM = `
  select row_id as "rowId", seq, bucket, key_hash as "keyHash", failures, size, ${TIME_TEXT} as time,
    (select ${AGE_MS} from weir.outbox where ctid = row_id) as "ageMs",
    ${["id", "source", "type", "subject", "datacontenttype", "extensions", "data"].map(ifReadable).join(", ")}
  from (select *, sum(size) over (order by seq) - size as bytes_before from weir.claim($1, $2)) claimed
  where bytes_before < ${MAX_CLAIM_BYTES} order by seq, bucket`;

/**
 * The SQL for the number under which an entry of `moved` is kept in `table`. After the sequence has fallen behind, its
 * own number can be in use. The new one is above all others, and no relay of another bucket chooses the same.
 */
const freeNumber = (table: string): string => `case
  when row_number() over (partition by moved.seq) > 1 or (select true from ${table} kept where kept.seq = moved.seq)
  then (greatest((select max(seq) from ${table}), max(moved.seq) over ()) / ${BUCKETS} + row_number() over (order by moved.seq, bucket))
    * ${BUCKETS} + bucket
  else moved.seq end`;

/**
 * The statement that claims up to `limit` entries in sequence order, from the buckets that no other relay holds, starting
 * with `firstBucket`. For each key they are its oldest pending entries. The claim ends with the transaction.
 */
export function claimStatement({ firstBucket, limit }: Claim): Statement {
  return { name: "outbox.claim", text: CLAIM, values: [firstBucket, limit] };
}

/**
 * The statements that make the entries of a claim durable, and begin a new transaction in which to claim them.
 *
 * With `synchronous_commit` off, an entry is visible before it is on disk. A crash could then undo the application's change
 * after its event has been published. So these statements lock the entries and commit. That commit waits for the
 * write-ahead log up to its own record, which comes after the entries' commits.
 */
export function flushStatements(db: OutboxDatabase, { firstBucket, limit }: Claim): Statement[] {
  return [
    { name: "outbox.flush", text: "select seq from weir.claim($1, $2)", values: [firstBucket, limit] },
    ...db.commitAndBegin,
    // If a crash undoes the marks, the entries are only published again. So a pass waits for the disk once, and not twice.
    { text: "set local synchronous_commit = off" },
  ];
}

/**
 * Reads the result of {@link claimStatement}. It leaves out the entries that were committed too late for the flush, and the later
 * entries of their keys.
 *
 * @param flushed the result of the first of {@link flushStatements}.
 */
export function readClaimed(
  flushed: pg.QueryResult<Pick<ClaimedRow, "seq">>,
  { rows }: pg.QueryResult<ClaimedRow>,
): ClaimedEntry[] {
  const durable = new Set(flushed.rows.map(({ seq }) => seq));
  const waitingKeys = new Set<string>();
  const now = Date.now();
  return rows.flatMap((row) => {
    const { rowId, seq, bucket, keyHash, failures, size, ageMs } = row;
    if (!durable.has(seq)) waitingKeys.add(keyHash);
    if (waitingKeys.has(keyHash)) return [];
    const event = size <= MAX_READ_BYTES ? row : undefined;
    return { rowId, seq, bucket, keyHash, failures, size, recordTime: Math.floor(now - ageMs), event };
  });
}

// The statements of the three functions below are sent with COMMIT.

/** Moves entries to weir.published. They must be in the order of their claim, and share a topic. */
export function markPublished(tx: Tx, published: readonly PublishedEntry[]): void {
  if (published.length === 0) return;
  tx.defer({
    name: "outbox.mark-published",
    // Subscripts instead of a join, whose plan would depend on the statistics of a table that is often empty.
    // The subquery hides the number of entries, for which PostgreSQL would otherwise plan each execution again.
    text: `
      with moved as (delete from weir.outbox where ctid = any (array(select unnest($1::tid[]))) returning *)
      insert into weir.published
        (seq, ${EVENT_COLUMNS}, failures, last_error, published_at, kafka_topic, kafka_partition, kafka_offset)
      select number, ${EVENT_COLUMNS}, failures, last_error, statement_timestamp(), $2,
        ($3::int4[])[place], ($4::int8[])[place]
      from (
        select *, row_number() over (order by seq, bucket) as place, ${freeNumber("weir.published")} as number from moved
      ) numbered`,
    values: [
      published.map(({ entry }) => entry.rowId),
      published[0]!.position.topic,
      published.map(({ position }) => position.partition),
      published.map(({ position }) => String(position.offset)),
    ],
  });
}

/** Counts a failure for each entry, which then holds back its key for `delayMs`. */
export function markFailed(tx: Tx, failed: readonly (RejectedEntry & { readonly delayMs: number })[]): void {
  if (failed.length === 0) return;
  tx.defer({
    text: `
      update weir.outbox set failures = failures + 1, last_error = ${textFromUtf8("f.error")},
        retry_at = statement_timestamp() + f.delay_ms * interval '1 millisecond'
      from unnest($1::tid[], $2::bytea[], $3::int4[]) f (row_id, error, delay_ms)
      where ctid = any ($1::tid[]) and ctid = f.row_id`,
    values: [...rejectionValues(failed), failed.map(({ delayMs }) => delayMs)],
  });
}

/**
 * Moves entries to weir.poisoned, and records an event about each in the same outbox. A poisoned report is not
 * reported again, because that would never end.
 */
export function markPoisoned(tx: Tx, outbox: string, poisoned: readonly RejectedEntry[]): void {
  if (poisoned.length === 0) return;
  tx.defer({
    text: `
      with moved as (delete from weir.outbox where ctid = any ($1::tid[]) returning ctid as row_id, *),
      poisoned as (
        insert into weir.poisoned (seq, ${EVENT_COLUMNS}, failures, last_error, poisoned_at)
        select ${freeNumber("weir.poisoned")}, ${EVENT_COLUMNS}, failures + 1,
          ${textFromUtf8("f.error")}, statement_timestamp()
        from moved join unnest($1::tid[], $2::bytea[]) f (row_id, error) using (row_id)
        returning $3::text || '/entries/' || seq as name, id, source, type, failures, last_error
      )
      select weir.record_event('${POISONED_TYPE}', '/weir/' || $3, subject => name,
        extensions => '{"severitytext": "ERROR"}',
        data => jsonb_build_object('outbox', $3, 'entry', name, 'failures', failures, 'error', last_error,
          'event', jsonb_build_object('id', left(id, 512), 'source', left(source, 1024), 'type', left(type, 256))))
      from poisoned where type <> '${POISONED_TYPE}'`,
    values: [...rejectionValues(poisoned), formatOutboxName(outbox)],
  });
}

function rejectionValues(rejected: readonly RejectedEntry[]): [string[], Buffer[]] {
  return [rejected.map(({ entry }) => entry.rowId), rejected.map(({ error }) => Buffer.from(error))];
}
