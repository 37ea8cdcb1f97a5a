import { type LogPosition } from "#core/event.ts";
import { type FullKey } from "#core/store/writer.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { EVENT_COLUMNS } from "./columns.ts";
import { type OutboxDatabase } from "./database.ts";

// Times are in microseconds since 1970, by the outbox's clock.

/** The entries that were published after the one with `publishedAt` and `seq`, and not after `until`. */
export interface PublishedRange {
  readonly publishedAt: bigint;
  readonly seq: bigint;
  readonly until: bigint;
}

/** A published entry, with the identity of its event and the position of its record. */
export interface PublishedKey extends FullKey, LogPosition {
  readonly publishedAt: bigint;
  readonly seq: bigint;
}

const BATCH_ENTRIES = 1_000;
/** A batch ends with the entry that takes it past this size. */
const BATCH_BYTES = 16 * 1024 * 1024;

const NEXT_BATCH = `
  select seq, source, id as "eventId", ${microsSql("occurred_at")} as "occurredAt", ${microsSql("published_at")} as "publishedAt",
    kafka_topic as topic, kafka_partition as partition, kafka_offset as "offset"
  from (
    select seq, source, id, occurred_at, published_at, kafka_topic, kafka_partition, kafka_offset,
      sum(size) over (order by published_at, seq) - size as bytes_before
    from weir.published
    where published_at between ($1::timestamptz[])[1] and $1[2] and (published_at > $1[1] or seq > $2::int8)
    order by published_at, seq limit ${BATCH_ENTRIES}
  ) batch
  where bytes_before < ${BATCH_BYTES} order by published_at, seq`;

/** Returns the first entries of a range in the order of publishing, and no more than one short transaction can move. */
export async function readPublishedBatch(
  db: OutboxDatabase,
  { publishedAt, seq, until }: PublishedRange,
): Promise<PublishedKey[]> {
  const values = [encodeArray("timestamptz", [publishedAt, until]), String(seq)];
  const { rows } = await db.transaction(async (tx) => {
    // With outdated statistics, each batch would read and sort the whole range.
    await tx.query({ text: "set local enable_seqscan = off; set local enable_bitmapscan = off" });
    return tx.query<Record<keyof PublishedKey, string>>({ text: NEXT_BATCH, values });
  });
  return rows.map((row) => ({
    ...row,
    seq: BigInt(row.seq),
    partition: Number(row.partition),
    offset: BigInt(row.offset),
    occurredAt: BigInt(row.occurredAt),
    publishedAt: BigInt(row.publishedAt),
  }));
}

/** Makes published entries pending under their old numbers, and returns how many it found. It blocks no producer. */
export async function makePending(db: OutboxDatabase, entries: readonly PublishedKey[]): Promise<number> {
  const text = `
    with moved as (delete from weir.published where seq = any ($1::int8[]) returning *)
    insert into weir.outbox (seq, ${EVENT_COLUMNS}) select seq, ${EVENT_COLUMNS} from moved`;
  const values = [entries.map(({ seq }) => String(seq))];
  return (await db.transaction((tx) => tx.query({ text, values }))).rowCount ?? 0;
}

/** Bounds the cost of {@link isResendMoving}. A relay takes the oldest entries first, so a moving backlog is among these. */
const LATEST_PUBLISHED = 10_000;

/** Whether a resend happened within the last `ms`, or an entry that was recorded before it was published within them. */
export async function isResendMoving(db: OutboxDatabase, resentAt: bigint, ms: number): Promise<boolean> {
  const text = `
    select greatest(($1::timestamptz[])[1], max(published_at)) > now() - $2::float8 * interval '1 ms' as "isMoving"
    from (select recorded_at, published_at from weir.published order by published_at desc limit ${LATEST_PUBLISHED}) as latest
    where recorded_at <= ($1::timestamptz[])[1]`;
  const values = [encodeArray("timestamptz", [resentAt]), ms];
  const { rows } = await db.transaction((tx) => tx.query<{ isMoving: boolean }>({ text, values }));
  return rows[0]!.isMoving;
}

/** Returns the outbox's current time, and when its oldest published entry was published, or else that time too. */
export async function readPublishedSpan(
  db: OutboxDatabase,
): Promise<{ readonly oldest: bigint; readonly now: bigint }> {
  const [row] = await db.query<{ oldest: string; now: string }>(
    `select ${microsSql("coalesce(min(published_at), now())")} as oldest, ${microsSql("now()")} as now from weir.published`,
  );
  return { oldest: BigInt(row!.oldest), now: BigInt(row!.now) };
}
