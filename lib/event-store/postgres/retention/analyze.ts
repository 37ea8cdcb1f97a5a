import { type Database } from "#postgres/db/pool.ts";

import { leavesOf, PARTITIONS } from "../partitions/catalog.ts";

// The search planner reads the statistics of whole partitions. Autovacuum does not keep those for a partition that is divided by
// source, because it analyzes only the leaves, which are the tables that hold the rows.

// A divided partition is due in two cases:
//
// - Its number of rows has changed by more than 50 and a tenth since it was analyzed.
// - Autovacuum has analyzed one of its leaves more than an hour after that. If one day expires for each day that is added,
//   the number of rows stays the same, but their times change.
const DUE = `
select name, current_setting('server_version_num')::int >= 180000 as supports_only
from (select partitions.* from ${PARTITIONS} join pg_partitioned_table on partrelid = partitions.oid offset 0) as divided, lateral (
  select sum(greatest(leaf.reltuples::float8, pg_stat_get_live_tuples(leaf.oid))) as rows,
    max(pg_stat_get_last_autoanalyze_time(leaf.oid)) as analyzed_at
  from ${leavesOf("divided.oid")}
) as leaves
where abs(rows - reltuples) > 50 + reltuples / 10
  or analyzed_at > coalesce(pg_stat_get_last_analyze_time(oid), '-infinity') + interval '1 hour'`;

/** Analyzes the partitions that are divided by source, if their events have changed much. */
export async function analyzeDivided(db: Database): Promise<void> {
  const { rows } = await db.pool.query<{ name: string; supports_only: boolean }>(DUE);
  // ANALYZE ONLY needs PostgreSQL 18. Without it, each table below the partition is analyzed too.
  for (const { name, supports_only: supportsOnly } of rows)
    await db.pool.query(
      `analyze (skip_locked) ${supportsOnly ? "only " : ""}events.${name} (occurred_at, terms, source, subject)`,
    );
}
