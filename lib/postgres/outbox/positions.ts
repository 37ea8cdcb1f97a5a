import type pg from "pg";

import { POSITIONS_SETTING } from "#core/outbox/relay-sql.ts";

import { type Statement } from "../db/pipeline.ts";

/** A transaction that has taken an entry number and has not ended. */
export interface OpenWriter {
  readonly id: string;
  /** A prepared transaction may have had another id before. */
  readonly isPrepared: boolean;
}

/** A number for each bucket, or undefined if the bucket has no pending entry. */
type PerBucket = readonly (bigint | undefined)[];

/** What a scan has found. The first three were read in this order, one after another. */
export interface Scan {
  readonly highest: PerBucket;
  readonly writers: readonly OpenWriter[];
  readonly lowest: PerBucket;
  /** How long PostgreSQL took to find the lowest numbers. */
  readonly lowestMs: number;
}

/** The results of a pipeline that begins with {@link scanStatements}. */
export type ScanResults = readonly pg.QueryResult[];

const MAX_SEQ = 2n ** 63n - 1n;
const POSITIONS = "unnest($1::int8[]) with ordinality p (start, place)";
const NUMBERS = "array_agg(seq order by place)::text[] as numbers";

/** The SQL for each bucket's first or last pending number at or after its position. */
const pendingEnds = (order: "asc" | "desc"): string => `
  select start, place,
    (select seq from weir.outbox where bucket = (place - 1)::int2 and seq >= start order by seq ${order} limit 1)
  from ${POSITIONS}`;

// A bitmap scan reads a page of dead rows once, and not for each bucket.
const LOWEST_OF_ALL = `
  select start, place, seq from ${POSITIONS}
  left join (select bucket, min(seq) as seq from weir.outbox where bucket >= 0 group by bucket) pending on bucket = place - 1`;

// `nextval` keeps its lock until the transaction ends.
const OPEN_WRITERS: Statement = {
  name: "outbox.writers",
  text: `
    select virtualtransaction as id, pid is null as "isPrepared" from pg_locks
    where relation = 'weir.outbox_seq'::regclass and mode = 'RowExclusiveLock'
      and database = (select oid from pg_database where datname = current_database())`,
};

/** Chooses how the rest of the transaction reads tables. The outbox grows faster than its statistics follow. */
function allowOnly(scan: "indexscan" | "bitmapscan"): Statement {
  return {
    name: `outbox.only-${scan}`,
    text: `
      select set_config('jit', 'off', true), set_config('enable_sort', 'off', true),
        set_config('max_parallel_workers_per_gather', '0', true), set_config('enable_seqscan', 'off', true),
        set_config('enable_indexscan', '${scan === "indexscan"}', true),
        set_config('enable_bitmapscan', '${scan === "bitmapscan"}', true)`,
  };
}

/** The statements that make the transaction's claim start at these positions. */
export function startStatements(positions: readonly bigint[]): Statement[] {
  return [allowOnly("indexscan"), { text: `set local ${POSITIONS_SETTING} = '{${positions.join()}}'` }];
}

/**
 * Like {@link startStatements}, but they first look for pending entries: from the positions on, or everywhere if `isFull`.
 * The claim then skips the empty buckets, and starts at zero in a bucket that has an entry before its position.
 */
export function scanStatements(positions: readonly bigint[], isFull: boolean): Statement[] {
  const lowest = {
    name: isFull ? "outbox.lowest-of-all" : "outbox.lowest",
    text: `
      with found as materialized (${isFull ? LOWEST_OF_ALL : pendingEnds("asc")})
      select ${NUMBERS}, date_part('epoch', clock_timestamp() - statement_timestamp()) * 1000 as ms,
        set_config('${POSITIONS_SETTING}', array_agg(
          case when seq is null then ${MAX_SEQ} when seq < start then 0 else start end order by place)::text, true)
      from found`,
    values: [positions],
  };
  return [
    allowOnly("indexscan"),
    highestStatement(positions),
    OPEN_WRITERS,
    allowOnly(isFull ? "bitmapscan" : "indexscan"),
    lowest,
    allowOnly("indexscan"),
  ];
}

/** Reads the results of {@link scanStatements}. */
export function readScan([, highest, writers, , lowest]: ScanResults): Scan {
  return {
    highest: readNumbers(highest!),
    writers: writers!.rows as OpenWriter[],
    lowest: readNumbers(lowest!),
    lowestMs: (lowest!.rows[0] as { ms: number }).ms,
  };
}

/** The statement that finds each bucket's highest pending number at or after its position. */
export function highestStatement(positions: readonly bigint[]): Statement {
  return {
    name: "outbox.highest",
    text: `select ${NUMBERS} from (${pendingEnds("desc")}) found`,
    values: [positions],
  };
}

/** The row that {@link readNumbers} reads. */
export interface NumbersRow {
  readonly numbers: readonly (string | null)[];
}

/** Reads the result of {@link highestStatement}. */
export function readNumbers({ rows }: pg.QueryResult<NumbersRow>): PerBucket {
  return rows[0]!.numbers.map((seq) => (seq === null ? undefined : BigInt(seq)));
}
