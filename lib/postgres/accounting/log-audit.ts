import { type StoredLog, type OffsetRange, type PartitionRange } from "#core/store/log.ts";
import { type EventWriter } from "#core/store/writer.ts";

import { and, eq, isNotNull, sql } from "../db/drizzle.ts";
import { INFINITE_MICROS, toOffsetRange } from "../db/encoding/columns.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { expiredWithin, toMultirange } from "../retention/expired-ranges.ts";
import { checkpoints } from "../schema/tables/consumers.ts";

/** An offset range of a partition that a consumer group has advanced past. */
export interface ConsumedRange extends PartitionRange {
  readonly group: string;
}

/** The number of offsets in a range with each outcome. */
export interface OffsetAccounting {
  readonly stored: bigint;
  /** Without the conflicts that are dead letters. */
  readonly duplicates: bigint;
  readonly deadLetters: bigint;
  readonly skipped: bigint;
  /** Events that were stored, and that retention has removed. */
  readonly expired: bigint;
  /** Offsets with none of the outcomes above. */
  readonly unaccounted: bigint;
  /** The first {@link MAX_RANGES} unaccounted ranges, in order. */
  readonly unaccountedRanges: readonly OffsetRange[];
  /**
   * Offsets that are recorded both as skipped and with another outcome. A dead letter within a range that was skipped
   * unread is not a contradiction: a batch that never committed may have dead-lettered the record.
   */
  readonly contradicted: bigint;
  /** The first {@link MAX_RANGES} contradicted ranges, in order. */
  readonly contradictedRanges: readonly OffsetRange[];
}

/** The maximum number of ranges reported. */
export const MAX_RANGES = 100;
/** The number of offsets that one statement covers. */
const CHUNK_OFFSETS = 20_000n;

const RANGE = { topic: "$2", partition: "$3", from: "$4", to: "$5" };

// Each branch is one index range scan. A skip that starts before the chunk can extend into it.
const ACCOUNTED = `
with accounted (kind, span) as (
  select 1, unnest($7::int8multirange)
  union all
  select 2, int8range("offset", "offset", '[]') from events.duplicate
  where topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 and recorded_at >= $6::timestamptz
  union all
  select 3, int8range("offset", "offset", '[]') from consumer.dead_letter
  where group_id = $1 and topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 and recorded_at >= $6::timestamptz
  union all
  select case kind when 'NO_RECORD' then 5 else 4 end, int8range(from_offset, to_offset) * int8range($4, $5) from consumer.skip
  where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5 and to_offset > $4 and recorded_at >= $6::timestamptz
  union all
  select 0, unnest(${expiredWithin({ ...RANGE, logSince: "$6" })})
)`;
const ACCOUNT = `${ACCOUNTED}, counted as (
  select count(*) filter (where kind = 3) as dead_letters,
    coalesce(range_agg(span) filter (where kind = 2), '{}') as repeated,
    coalesce(range_agg(span) filter (where kind >= 4), '{}') as skips,
    coalesce(range_agg(span) filter (where kind = 5), '{}') as empty,
    coalesce(range_agg(span) filter (where kind = 3), '{}') as dead_lettered,
    coalesce(range_agg(span) filter (where kind in (1, 2)), '{}') as read,
    coalesce(range_agg(span) filter (where kind = 0), '{}') as expiring
  from accounted
), compared as (
  select counted.*, int8multirange(int8range($4, $5)) - skips - read - dead_lettered - expiring as missing,
    expiring - skips - read - dead_lettered as removed, skips * read + empty * dead_lettered as contradicted from counted
)
select dead_letters,
  (select coalesce(sum(upper(span) - lower(span)), 0) from unnest(repeated - dead_lettered) as span) as duplicates,
  (select coalesce(sum(upper(skip) - lower(skip)), 0) from unnest(skips) as skip) as skipped,
  (select coalesce(sum(upper(span) - lower(span)), 0) from unnest(removed) as span) as expired,
  array(select lower(gap)::text from unnest(missing) as gap order by lower(gap)) as gap_starts,
  array(select upper(gap)::text from unnest(missing) as gap order by lower(gap)) as gap_ends,
  array(select lower(gap)::text from unnest(contradicted) as gap order by lower(gap)) as contradicted_starts,
  array(select upper(gap)::text from unnest(contradicted) as gap order by lower(gap)) as contradicted_ends
from compared`;

interface AccountRow {
  readonly duplicates: string;
  readonly dead_letters: string;
  readonly skipped: string;
  readonly expired: string;
  readonly gap_starts: readonly string[];
  readonly gap_ends: readonly string[];
  readonly contradicted_starts: readonly string[];
  readonly contradicted_ends: readonly string[];
}

/**
 * Accounts for every offset in a range, in chunks of limited size. Commits between chunks are harmless,
 * because nothing below the high-water mark changes.
 *
 * @throws QueryTimeoutError if a query exceeds the pool's statement timeout, or the signal's reason if it is aborted.
 */
export async function accountFor(
  db: Database,
  store: StoredLog,
  range: ConsumedRange,
  signal: AbortSignal,
): Promise<OffsetAccounting> {
  const { group, topic, partition, to, logSince } = range;
  let [stored, duplicates, deadLetters, skipped, expired] = [0n, 0n, 0n, 0n, 0n];
  const missing = createRanges();
  const contradicted = createRanges();
  for (let from = range.from; from < to; from += CHUNK_OFFSETS) {
    signal.throwIfAborted();
    const end = from + CHUNK_OFFSETS < to ? from + CHUNK_OFFSETS : to;
    const events = await store.countStored({ ...range, from, to: end });
    const [row] = await read<AccountRow>(db, {
      name: "log-audit.account",
      text: ACCOUNT,
      values: [group, topic, partition, from, end, logSince, toMultirange(events.ranges)],
    });
    if (row === undefined) throw new Error("The accounting query returned no row.");
    stored += events.count;
    duplicates += BigInt(row.duplicates);
    deadLetters += BigInt(row.dead_letters);
    skipped += BigInt(row.skipped);
    expired += BigInt(row.expired);
    missing.add(row.gap_starts, row.gap_ends);
    contradicted.add(row.contradicted_starts, row.contradicted_ends);
  }
  return {
    stored,
    duplicates,
    deadLetters,
    skipped,
    expired,
    unaccounted: missing.offsets,
    unaccountedRanges: missing.ranges,
    contradicted: contradicted.offsets,
    contradictedRanges: contradicted.ranges,
  };
}

const NEXT_ACCOUNTED = `
select least(
  $7::int8,
  (select "offset" from events.duplicate
    where topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 order by "offset" limit 1),
  (select "offset" from consumer.dead_letter
    where group_id = $1 and topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 order by "offset" limit 1),
  (select greatest(from_offset, $4) from consumer.skip
    where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5 and to_offset > $4 order by from_offset limit 1),
  (select least(greatest(from_offset, $4), $5) from consumer.expired_range
    where topic = $2 and partition = $3 and log_since = $6::timestamptz and to_offset > $4 order by to_offset limit 1)
) as "offset"`;

const UNACCOUNTED = `${ACCOUNTED}
select lower(gap) as from, upper(gap) as to
from unnest(int8multirange(int8range($4, $5)) - (select coalesce(range_agg(span), '{}') from accounted)) as gap order by lower(gap)`;

/**
 * Returns the parts of a range that are not accounted for, in order. A gap of any length costs only one index probe.
 */
export async function findUnaccounted(
  tx: Tx,
  store: EventWriter<Tx>,
  range: ConsumedRange,
): Promise<readonly OffsetRange[]> {
  const { group, topic, partition, to, logSince } = range;
  const found: OffsetRange[] = [];
  const add = (gap: OffsetRange): void => {
    const last = found.at(-1);
    // Merge a range that a chunk boundary has split.
    if (last?.to === gap.from) found[found.length - 1] = { from: last.from, to: gap.to };
    else if (gap.from < gap.to) found.push(gap);
  };
  for (let from = range.from; from < to;) {
    const probe = await tx.query<{ offset: string }>({
      name: "log-audit.next-accounted",
      text: NEXT_ACCOUNTED,
      values: [
        group,
        topic,
        partition,
        from,
        to,
        logSince,
        await store.seekCommitted(tx, { ...range, from }),
      ],
    });
    const next = BigInt(probe.rows[0]!.offset);
    add({ from, to: next });
    from = next + CHUNK_OFFSETS < to ? next + CHUNK_OFFSETS : to;
    const stored = await store.listCommitted(tx, { ...range, from: next, to: from });
    const { rows } = await tx.query<Record<"from" | "to", string>>({
      name: "log-audit.unaccounted",
      text: UNACCOUNTED,
      values: [group, topic, partition, next, from, logSince, toMultirange(stored)],
    });
    rows.map(toOffsetRange).forEach(add);
  }
  return found;
}

/**
 * Collects ordered offset ranges. It counts the offsets of all of them, but keeps only the first {@link MAX_RANGES}.
 */
function createRanges(): {
  readonly offsets: bigint;
  readonly ranges: readonly OffsetRange[];
  add(starts: readonly string[], ends: readonly string[]): void;
} {
  let offsets = 0n;
  const ranges: OffsetRange[] = [];
  return {
    get offsets() {
      return offsets;
    },
    ranges,
    add(starts, ends) {
      for (const [index, start] of starts.entries()) {
        const [from, to] = [BigInt(start), BigInt(ends[index]!)];
        offsets += to - from;
        const last = ranges.at(-1);
        // Merge a range that a chunk boundary has split.
        if (last?.to === from) ranges[ranges.length - 1] = { from: last.from, to };
        else if (ranges.length < MAX_RANGES) ranges.push({ from, to });
      }
    },
  };
}

// If there are more ranges than the limit, takes an evenly spaced sample.
const EMPTY = `
with empty as (
  select greatest(from_offset, $4) as from_offset, least(to_offset, $5) as to_offset, row_number() over (order by from_offset) - 1 as row_index,
    count(*) over () as ranges, sum(least(to_offset, $5) - greatest(from_offset, $4)) over () as offsets
  from consumer.skip
  where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5 and to_offset > $4 and kind = 'NO_RECORD'
    and recorded_at >= $6::timestamptz
)
select from_offset, to_offset, offsets from empty where row_index % ceil(ranges / $7::numeric) = 0 order by from_offset`;

/** The offsets that a group skipped because it found no record there. */
export interface EmptyRanges {
  readonly offsets: bigint;
  /** All of the ranges, or an evenly spaced sample if there are more than requested. */
  readonly ranges: readonly OffsetRange[];
}

/** Returns up to `limit` NO_RECORD skips within a range. */
export async function emptyRanges(db: Database, range: ConsumedRange, limit: number): Promise<EmptyRanges> {
  const { group, topic, partition, from, to, logSince } = range;
  const rows = await read<{ from_offset: string; to_offset: string; offsets: string }>(db, {
    name: "log-audit.empty",
    text: EMPTY,
    values: [group, topic, partition, from, to, logSince, limit],
  });
  return {
    offsets: BigInt(rows[0]?.offsets ?? 0),
    ranges: rows.map((row) => ({ from: BigInt(row.from_offset), to: BigInt(row.to_offset) })),
  };
}

/** How far a group has consumed a partition, and on which log. */
export interface ConsumedPartition {
  /** The group has advanced past every offset below this one. */
  readonly highWater: bigint;
  /** Identifies the log that the offsets refer to. See `Claim.logId`. */
  readonly logId: string | undefined;
  readonly logSince: string;
  /** `logSince` in microseconds since 1970, or undefined for a topic's first log. */
  readonly logSinceMicros: bigint | undefined;
}

/**
 * Returns a group's progress by partition. Partitions with nothing stored, or with a cleared checkpoint, are omitted.
 */
export async function readConsumedPartitions(
  db: Database,
  { group, topic }: Pick<ConsumedRange, "group" | "topic">,
  signal?: AbortSignal,
): Promise<ReadonlyMap<number, ConsumedPartition>> {
  const { partition, highWater, logId, logSince } = checkpoints;
  const rows = await ormRead(db, signal)
    .select({ partition, highWater, logId, logSince, logSinceText: sql<string>`${logSince}::text` })
    .from(checkpoints)
    .where(and(eq(checkpoints.group, group), eq(checkpoints.topic, topic), isNotNull(highWater)));
  return new Map(
    rows.map((row) => [
      row.partition,
      {
        highWater: row.highWater!,
        logId: row.logId ?? undefined,
        logSince: row.logSinceText,
        logSinceMicros: row.logSince === -INFINITE_MICROS ? undefined : row.logSince,
      },
    ]),
  );
}
