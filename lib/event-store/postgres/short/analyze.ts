import { type Database } from "#postgres/db/pool.ts";

import { leavesOf, PARTITIONS } from "../partitions/catalog.ts";

// The search planner reads the statistics of whole partitions, but autovacuum analyzes only the tables that have rows.

// Once a day expires for each that is added, the number of rows stays the same while their times change.
const DUE = `
select name, current_setting('server_version_num')::int >= 180000 as has_only
from (select partitions.* from ${PARTITIONS} join pg_partitioned_table on partrelid = partitions.oid offset 0) as divided, lateral (
  select sum(greatest(leaf.reltuples::float8, pg_stat_get_live_tuples(leaf.oid))) as rows,
    max(pg_stat_get_last_autoanalyze_time(leaf.oid)) as analyzed_at
  from ${leavesOf("divided.oid")}
) as leaves
where abs(rows - reltuples) > 50 + reltuples / 10
  or analyzed_at > coalesce(pg_stat_get_last_analyze_time(oid), '-infinity') + interval '1 hour'`;

/** Analyzes the partitions that are divided by source, if their events have changed much. */
export async function analyzeDivided(db: Database): Promise<void> {
  const { rows } = await db.pool.query<{ name: string; has_only: boolean }>(DUE);
  // Before version 18, PostgreSQL also analyzes each table below the partition.
  for (const { name, has_only: hasOnly } of rows)
    await db.pool.query(
      `analyze (skip_locked) ${hasOnly ? "only " : ""}events.${name} (occurred_at, terms, source, subject)`,
    );
}
