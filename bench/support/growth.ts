import { type Database } from "#postgres/db/pool.ts";

import { describeLoad } from "./report.ts";

/** What the rows cost each that came last, in CPU µs, and what all of a table take on disk. */
export interface Growth {
  /** Rows in all. */
  readonly rows: number;
  /** Of the backends that insert; undefined where the system does not tell. */
  readonly writer: number | undefined;
  /** Of the index role's backend. */
  readonly index: number | undefined;
  readonly bytes: number;
}

/** A line for a table that is being filled: what stays the same however many rows there are, and what does not. */
export function describeGrowth({ rows, writer, index, bytes }: Growth): string {
  const micros = (value: number | undefined): string => value?.toFixed(1) ?? "?";
  return `${rows.toLocaleString("en")} rows; CPU µs a row: inserting ${micros(writer)}, merging terms ${micros(index)}; ${(bytes / rows).toFixed(0)} B a row; load ${describeLoad()}`;
}

/** Bytes of the table of events and of each of its indexes, over all partitions. */
export async function sizesOf(db: Database): Promise<ReadonlyMap<string, number>> {
  const { rows } = await db.pool.query<{ what: string; bytes: string }>(`
    with leaf as (select relid from pg_partition_tree('events.event') where isleaf)
    select 'table' as what, sum(pg_table_size(relid))::text as bytes from leaf
    union all
    select regexp_replace(parent.relname, '^event_', ''), sum(pg_relation_size(indexrelid))::text
    from leaf join pg_index on indrelid = relid join pg_inherits on inhrelid = indexrelid join pg_class parent on parent.oid = inhparent
    group by 1`);
  return new Map(rows.map(({ what, bytes }) => [what, Number(bytes)]));
}

/** Bytes of all of it. */
export async function bytesOf(db: Database): Promise<number> {
  return [...(await sizesOf(db)).values()].reduce((sum, size) => sum + size, 0);
}
