import { BUCKETS } from "#core/outbox/tables-sql.ts";

import { type Tx } from "../db/tx.ts";

/** A transaction that has taken an entry number and has not ended. */
export interface OpenWriter {
  readonly id: string;
  /** A prepared transaction may have had another id before. */
  readonly isPrepared: boolean;
}

/** A number for each bucket, or undefined if the bucket has no pending entry. */
type PerBucket = (bigint | undefined)[];

/** Returns each bucket's lowest or highest pending number at or after its position. */
export function readPendingEnds(
  tx: Tx,
  end: "lowest" | "highest",
  positions: readonly bigint[],
): Promise<PerBucket> {
  return readPerBucket(
    tx,
    `${allowOnly("indexscan")}
    select array(
      select (
        select seq from weir.outbox where bucket = (place - 1)::int2 and seq >= start
        order by seq ${end === "lowest" ? "asc" : "desc"} limit 1)
      from unnest('{${positions.join()}}'::int8[]) with ordinality p (start, place) order by place
    )::text[] as numbers`,
  );
}

/** Returns each bucket's lowest pending number. A bitmap scan reads a page of dead rows once, and not for each bucket. */
export function scanLowestPending(tx: Tx): Promise<PerBucket> {
  return readPerBucket(
    tx,
    `${allowOnly("bitmapscan")}
    select array(
      select lowest from generate_series(0, ${BUCKETS - 1}) bucket
      left join (select bucket, min(seq) as lowest from weir.outbox where bucket >= 0 group by bucket) pending using (bucket)
      order by bucket
    )::text[] as numbers;
    ${allowOnly("indexscan")}`,
  );
}

/** Chooses how the rest of the transaction reads tables. The outbox grows faster than its statistics follow. */
function allowOnly(scan: "indexscan" | "bitmapscan"): string {
  return `select set_config('jit', 'off', true), set_config('enable_sort', 'off', true),
    set_config('max_parallel_workers_per_gather', '0', true),
    set_config('enable_' || kind, (kind = '${scan}')::text, true) from unnest('{seqscan,indexscan,bitmapscan}'::text[]) kind;`;
}

/** Runs several statements in one round trip, of which the second returns `numbers`. */
async function readPerBucket(tx: Tx, text: string): Promise<PerBucket> {
  const results: unknown = await tx.query({ text });
  const [, { rows }] = results as [unknown, { rows: [{ numbers: (string | null)[] }] }];
  return rows[0].numbers.map((seq) => (seq === null ? undefined : BigInt(seq)));
}

/** Lists the transactions that may still commit an entry whose number has been taken. `nextval` keeps a lock until then. */
export async function readOpenWriters(tx: Tx): Promise<OpenWriter[]> {
  const { rows } = await tx.query<OpenWriter>({
    text: `
      select virtualtransaction as id, pid is null as "isPrepared" from pg_locks
      where relation = 'weir.outbox_seq'::regclass and mode = 'RowExclusiveLock'
        and database = (select oid from pg_database where datname = current_database())`,
  });
  return rows;
}
