import { type Database } from "#postgres/db/pool.ts";

import { describeLoad } from "./report.ts";

/** The CPU cost of the latest rows, in µs per row, and the table's size on disk. */
export interface Growth {
  /** The total number of rows. */
  readonly rows: number;
  /** CPU of the inserting backends. Undefined if the system does not report it. */
  readonly writer: number | undefined;
  /** CPU of the index role's backend. */
  readonly index: number | undefined;
  readonly bytes: number;
}

/** A progress line that shows how the cost per row changes as a table grows. */
export function describeGrowth({ rows, writer, index, bytes }: Growth): string {
  const micros = (value: number | undefined): string => value?.toFixed(1) ?? "?";
  return `${rows.toLocaleString("en")} rows; CPU µs per row: inserting ${micros(writer)}, merging terms ${micros(index)}; ${(bytes / rows).toFixed(0)} B per row; load ${describeLoad()}`;
}

/** The size in bytes of the events table and of each of its indexes, over all partitions. */
async function sizesOf(db: Database): Promise<ReadonlyMap<string, number>> {
  const { rows } = await db.pool.query<{ what: string; bytes: string }>(`
    with leaf as (select relid from pg_partition_tree('events.event') where isleaf)
    select 'table' as what, sum(pg_table_size(relid))::text as bytes from leaf
    union all
    select regexp_replace(parent.relname, '^event_', ''), sum(pg_relation_size(indexrelid))::text
    from leaf join pg_index on indrelid = relid join pg_inherits on inhrelid = indexrelid join pg_class parent on parent.oid = inhparent
    group by 1`);
  return new Map(rows.map(({ what, bytes }) => [what, Number(bytes)]));
}

/** The total size in bytes of the events table and its indexes. */
export async function bytesOf(db: Database): Promise<number> {
  return [...(await sizesOf(db)).values()].reduce((sum, size) => sum + size, 0);
}
