import { type Parameters } from "../db/parameters.ts";
import { matchedRollups, rollupFilterIfFaster } from "../rollups/matches.ts";
import { type SearchQuery } from "./planner/plan.ts";
import { selectSome } from "./sql.ts";
import { type StoreStatistics } from "./planner/statistics.ts";

/**
 * A query for how many events match, counted up to `limit`: one row, one column. The events are counted only where the sums by hour
 * cannot tell.
 */
export function compileCount(
  { filter, now, limit }: SearchQuery & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const found = selectSome("1", { filter, now, limit }, statistics, parameters);
  const counted = `(select count(*) from (${found}) as counted)`;
  const limitParameter = parameters.bind(limit, "int8");
  const rollup = rollupFilterIfFaster({ filter, now }, statistics);
  if (rollup === undefined) return `select least(${counted}, ${limitParameter})`;
  // Of all events there are at least as many as the sums know of, behind a backlog too. Types that are not kept apart may be others.
  const suffices = rollup.kind === "all" ? `is_exact or n >= ${limitParameter}` : "is_exact";
  // The sums alone come first: under load that spares the thousands of events that are in no sum yet.
  return `${matchedRollups({ filter: rollup, kind: rollup.kind, by: {}, isByDay: true, now }, parameters)}
select case when (select n from at_least) >= ${limitParameter} then ${limitParameter} else (
  select case when ${suffices} then least(coalesce(n, 0), ${limitParameter}) else ${counted} end from told left join matched on true
) end`;
}
