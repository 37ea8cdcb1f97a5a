import { type Tx } from "../db/tx.ts";

/** A transaction that has taken an entry number and has not ended. */
export interface OpenWriter {
  readonly id: string;
  /** A prepared transaction may have had another id before. */
  readonly isPrepared: boolean;
}

/**
 * Returns the lowest or highest pending number of each bucket, at or after its position, or undefined if it has none.
 * The cost grows with the dead rows that it passes.
 */
export async function readPendingEnds(
  tx: Tx,
  end: "lowest" | "highest",
  positions: readonly bigint[],
): Promise<(bigint | undefined)[]> {
  // Two statements in one round trip. The table goes from empty to large faster than its statistics follow.
  const results: unknown = await tx.query({
    text: `
      select set_config(name, 'off', true) from unnest('{enable_seqscan,enable_bitmapscan,enable_sort,jit}'::text[]) name;
      select array(
        select (
          select seq from weir.outbox where bucket = (place - 1)::int2 and seq >= start
          order by seq ${end === "lowest" ? "asc" : "desc"} limit 1)
        from unnest('{${positions.join()}}'::int8[]) with ordinality p (start, place) order by place
      )::text[] as ends`,
  });
  const [, { rows }] = results as [unknown, { rows: [{ ends: (string | null)[] }] }];
  return rows[0].ends.map((seq) => (seq === null ? undefined : BigInt(seq)));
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
