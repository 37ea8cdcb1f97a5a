import { HOUR_MS } from "#core/time-units.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { isProcessed } from "../log/segments.ts";
import { timeIsIn } from "../partitions/tables.ts";
import { KINDS, UNTRACKED_TYPE_KIND } from "./counts.ts";
import { COUNTED_COLUMNS, DELTA, MAX_VALUES } from "./roll-up.ts";

// When some of an hour's events are removed, its rollups are counted again from the events that stay.
//
// Subtracting the removed events would give wrong counts. An hour tracks a limited number of types and sources, and counts all
// others together under ''. If subtracting freed a place, and the type "order" took it later, the count of "order" would lack
// the orders that were counted under '' before.

/** The new rollups of one hour. */
export interface Recount {
  /** Its start, in milliseconds since 1970. */
  readonly hour: number;
  /** Rows of events.rollup, as a JSON array. */
  readonly rows: string;
}

// Whatever changes an hour's rollups writes one of its rows for all events, which gives that row another xmin.
const VERSION = `
select coalesce(string_agg(concat_ws(' ', severity, count, xmin), ',' order by severity), '') as version
from events.rollup where kind = ${KINDS.all} and hour = $1`;

/** Reads a text that changes whenever the rollups of an hour do. */
export async function readVersion(db: Pick<Tx, "query">, hour: number): Promise<string> {
  return (await db.query<{ version: string }>({ text: VERSION, values: [new Date(hour)] })).rows[0]!.version;
}

/** Counts those events of an hour that are in its rollups and meet a condition in SQL. It changes nothing. */
export async function recount(db: Pick<Tx, "query">, hour: number, condition: string): Promise<Recount> {
  // `ranked` marks the most frequent types and sources as tracked. The result has a row for each tracked value and severity,
  // the other values together under '', and a row without a severity for each untracked type.
  const text = `
with found as (
  select ${COUNTED_COLUMNS} from events.event
  where ${timeIsIn({ from: hour, before: hour + HOUR_MS })} and ${condition} and ${isProcessed("next_offset")}
), ${DELTA}, ranked as materialized (
  select kind, hour, value, sum(n) as n, row_number() over (partition by kind order by sum(n) desc, value) <= ${MAX_VALUES} as is_tracked
  from delta where value <> '' group by kind, hour, value
)
select coalesce(json_agg(counted), '[]')::text as rows from (
  select kind, hour, case when (kind, value) in (select kind, value from ranked where is_tracked) then value else '' end as value,
    severity, sum(n) as count
  from delta group by 1, 2, 3, 4
  union all
  select ${UNTRACKED_TYPE_KIND}, hour, value, 0, n from ranked where kind = ${KINDS.type} and not is_tracked
) as counted`;
  return { hour, rows: (await db.query<{ rows: string }>({ text })).rows[0]!.rows };
}

const ALL_KINDS = [...Object.values(KINDS), UNTRACKED_TYPE_KIND].join();

/** Replaces the rollups of some hours. `tx` must hold the lock of the rollups. */
export async function replaceRollups(tx: Tx, recounts: readonly Recount[]): Promise<void> {
  if (recounts.length === 0) return;
  await tx.query({
    text: `delete from events.rollup where kind in (${ALL_KINDS}) and hour = any($1::timestamptz[])`,
    values: [recounts.map(({ hour }) => new Date(hour))],
  });
  await tx.query({
    text: `insert into events.rollup
      select counted.* from unnest($1::json[]) as rows, json_populate_recordset(null::events.rollup, rows) as counted`,
    values: [recounts.map(({ rows }) => rows)],
  });
}
