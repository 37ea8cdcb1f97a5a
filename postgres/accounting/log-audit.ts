import { and, eq, isNotNull, sql } from "drizzle-orm";

import { INFINITE_MICROS } from "../db/columns.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { checkpoints } from "../schema/tables/consumers.ts";

/** A stretch of a partition that a consumer group has passed. */
export interface ConsumedRange {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
  readonly from: bigint;
  /** One past the last. */
  readonly to: bigint;
  /** Since when its log is read, as of a claim: what was recorded before is of another log, and counts for nothing. */
  readonly logSince: string;
}

/** A range of offsets; `to` is one past the last. */
export interface OffsetRange {
  readonly from: bigint;
  readonly to: bigint;
}

/** What became of the offsets of a stretch. */
export interface OffsetAccounting {
  readonly stored: bigint;
  readonly duplicates: bigint;
  readonly deadLetters: bigint;
  readonly skipped: bigint;
  /** How many are none of these. */
  readonly unaccounted: bigint;
  /** Where they are, in their order: the first ones, at most {@link MAX_RANGES}. */
  readonly unaccountedRanges: readonly OffsetRange[];
  /**
   * How many are a skip and one of the others as well, and both cannot be right. A dead letter may lie in what was passed unread: its
   * record was set aside before, by a batch that was never committed.
   */
  readonly contradicted: bigint;
  /** Where they are, as above. */
  readonly contradictedRanges: readonly OffsetRange[];
}

/** The most ranges that are told of. */
export const MAX_RANGES = 100;
/** How many offsets one statement looks at. */
const CHUNK_OFFSETS = 20_000n;

// Each part reads an index of its own by the range, and nothing of a row but its offset; where the log is not the first one,
// when it was recorded, too. Of skips, one that began before the step may reach into it.
const accounted = (sinceCondition: (column: string) => string): string => `
with accounted (kind, span) as (
  select 1, int8range("offset", "offset", '[]') from events.event
  where topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5${sinceCondition("stored_at")}
  union all
  select 2, int8range("offset", "offset", '[]') from events.duplicate
  where topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5${sinceCondition("recorded_at")}
  union all
  select 3, int8range("offset", "offset", '[]') from consumer.dead_letter
  where group_id = $1 and topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5${sinceCondition("recorded_at")}
  union all
  select case kind when 'NO_RECORD' then 5 else 4 end, int8range(from_offset, to_offset) * int8range($4, $5) from consumer.skip
  where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5 and to_offset > $4${sinceCondition("recorded_at")}
)`;
const account = (
  sinceCondition: (column: string) => string,
): string => `${accounted(sinceCondition)}, counted as (
  select count(*) filter (where kind = 1) as stored, count(*) filter (where kind = 2) as duplicates,
    count(*) filter (where kind = 3) as dead_letters,
    coalesce(range_agg(span) filter (where kind >= 4), '{}') as skips,
    coalesce(range_agg(span) filter (where kind = 5), '{}') as empty,
    coalesce(range_agg(span) filter (where kind = 3), '{}') as letters,
    coalesce(range_agg(span) filter (where kind < 3), '{}') as read
  from accounted
), compared as (
  select counted.*, int8multirange(int8range($4, $5)) - skips - read - letters as missing, skips * read + empty * letters as doubled from counted
)
select stored, duplicates, dead_letters,
  (select coalesce(sum(upper(skip) - lower(skip)), 0) from unnest(skips) as skip) as skipped,
  array(select lower(gap)::text from unnest(missing) as gap order by lower(gap)) as gap_starts,
  array(select upper(gap)::text from unnest(missing) as gap order by lower(gap)) as gap_ends,
  array(select lower(gap)::text from unnest(doubled) as gap order by lower(gap)) as doubled_starts,
  array(select upper(gap)::text from unnest(doubled) as gap order by lower(gap)) as doubled_ends
from compared`;

/** Of a log that is the first by its name, and of another: then the statement has a sixth value, its `logSince`. */
const ACCOUNT = account(() => "");
const ACCOUNT_SINCE = account((column) => ` and ${column} >= $6::timestamptz`);
/** The `logSince` of the first. */
const FIRST_LOG_SINCE = "-infinity";

interface AccountRow {
  readonly stored: string;
  readonly duplicates: string;
  readonly dead_letters: string;
  readonly skipped: string;
  readonly gap_starts: readonly string[];
  readonly gap_ends: readonly string[];
  readonly doubled_starts: readonly string[];
  readonly doubled_ends: readonly string[];
}

/**
 * Says of every offset of a stretch what became of it, in steps whose statements are bounded each. Commits of other
 * transactions between the steps do no harm: what is below a high_water does not change.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout; the signal's reason where
 * that is raised.
 */
export async function accountFor(
  db: Database,
  range: ConsumedRange,
  signal: AbortSignal,
): Promise<OffsetAccounting> {
  const { group, topic, partition, to, logSince } = range;
  let [stored, duplicates, deadLetters, skipped] = [0n, 0n, 0n, 0n];
  const missing = createRanges();
  const contradicted = createRanges();
  const isFirst = logSince === FIRST_LOG_SINCE;
  for (let from = range.from; from < to; from += CHUNK_OFFSETS) {
    signal.throwIfAborted();
    const end = from + CHUNK_OFFSETS < to ? from + CHUNK_OFFSETS : to;
    const [row] = await read<AccountRow>(db, {
      name: isFirst ? "log-audit.account" : "log-audit.account-since",
      text: isFirst ? ACCOUNT : ACCOUNT_SINCE,
      values: [group, topic, partition, from, end, ...(isFirst ? [] : [logSince])],
    });
    if (row === undefined) throw new Error("A count has a row.");
    stored += BigInt(row.stored);
    duplicates += BigInt(row.duplicates);
    deadLetters += BigInt(row.dead_letters);
    skipped += BigInt(row.skipped);
    missing.add(row.gap_starts, row.gap_ends);
    contradicted.add(row.doubled_starts, row.doubled_ends);
  }
  return {
    stored,
    duplicates,
    deadLetters,
    skipped,
    unaccounted: missing.offsets,
    unaccountedRanges: missing.ranges,
    contradicted: contradicted.offsets,
    contradictedRanges: contradicted.ranges,
  };
}

const NEXT_ACCOUNTED = `
select least(
  (select "offset" from events.event
    where topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 order by "offset" limit 1),
  (select "offset" from events.duplicate
    where topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 order by "offset" limit 1),
  (select "offset" from consumer.dead_letter
    where group_id = $1 and topic = $2 and partition = $3 and "offset" >= $4 and "offset" < $5 order by "offset" limit 1),
  (select greatest(from_offset, $4) from consumer.skip
    where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5 and to_offset > $4 order by from_offset limit 1)
) as "offset"`;

const UNACCOUNTED = `${accounted((column) => ` and ${column} >= $6::timestamptz`)}
select lower(gap) as start, upper(gap) as end
from unnest(int8multirange(int8range($4, $5)) - (select coalesce(range_agg(span), '{}') from accounted)) as gap order by lower(gap)`;

/** The ranges of a stretch that nothing accounts for, in their order; where nothing is there for long, it costs one probe. */
export async function findUnaccounted(tx: Tx, range: ConsumedRange): Promise<readonly OffsetRange[]> {
  const { group, topic, partition, to, logSince } = range;
  const found: OffsetRange[] = [];
  const add = (from: bigint, end: bigint): void => {
    const last = found.at(-1);
    // One that a step's border cuts is one.
    if (last?.to === from) found[found.length - 1] = { from: last.from, to: end };
    else if (from < end) found.push({ from, to: end });
  };
  for (let from = range.from; from < to;) {
    const probe = await tx.query<{ offset: string | null }>({
      name: "log-audit.next-accounted",
      text: NEXT_ACCOUNTED,
      values: [group, topic, partition, from, to],
    });
    const next = BigInt(probe.rows[0]?.offset ?? to);
    add(from, next);
    from = next + CHUNK_OFFSETS < to ? next + CHUNK_OFFSETS : to;
    const { rows } = await tx.query<{ start: string; end: string }>({
      name: "log-audit.unaccounted",
      text: UNACCOUNTED,
      values: [group, topic, partition, next, from, logSince],
    });
    for (const row of rows) add(BigInt(row.start), BigInt(row.end));
  }
  return found;
}

/** Gathers ranges of offsets in their order: all are counted, the first are kept. */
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
        // One that a step's border cuts is one.
        if (last?.to === from) ranges[ranges.length - 1] = { from: last.from, to };
        else if (ranges.length < MAX_RANGES) ranges.push({ from, to });
      }
    },
  };
}

// Spread over all of them where there are more.
const EMPTY = `
with empty as (
  select greatest(from_offset, $4) as from_offset, least(to_offset, $5) as to_offset, row_number() over (order by from_offset) - 1 as place,
    count(*) over () as ranges, sum(least(to_offset, $5) - greatest(from_offset, $4)) over () as offsets
  from consumer.skip
  where group_id = $1 and topic = $2 and partition = $3 and from_offset < $5 and to_offset > $4 and kind = 'NO_RECORD'
    and recorded_at >= $6::timestamptz
)
select from_offset, to_offset, offsets from empty where place % ceil(ranges / $7::numeric) = 0 order by from_offset`;

/** What a group passed since it says that the log has no record there. */
export interface EmptyRanges {
  readonly offsets: bigint;
  /** All of them, or as many as were asked for, from everywhere in the stretch. */
  readonly ranges: readonly OffsetRange[];
}

/** The ranges of a stretch that were passed as NO_RECORD: at most `limit`. */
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

/** How far a group has come in a partition, and on which log. */
export interface ConsumedPartition {
  /** Every offset below it was passed. */
  readonly highWater: bigint;
  /** As of a claim. */
  readonly logId: string | undefined;
  readonly logSince: string;
  /** `logSince` in microseconds since 1970; undefined where the log is the first one. */
  readonly logSinceMicros: bigint | undefined;
}

/** How far a group has come, by partition. One of which nothing was stored, or whose checkpoint is gone, is absent. */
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
