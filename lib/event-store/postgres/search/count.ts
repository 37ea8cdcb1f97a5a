import { type SearchQuery } from "#core/store/search.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { matchedRollups, rollupFilterIfFaster } from "../rollups/matches.ts";
import { selectSome } from "./sql.ts";
import { type StoreStatistics } from "./planner/statistics.ts";

/**
 * SQL: the number of matches up to `limit`, as one row and column. Events are counted only if the rollups cannot give
 * the result.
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
  // For all events, the rollups are a lower bound even with a backlog. For a type or source they may not be, as
  // untracked values may differ.
  const suffices = rollup.kind === "all" ? `is_exact or n >= ${limitParameter}` : "is_exact";
  // Try the rollups alone first. Under load, that avoids reading thousands of events that are not rolled up yet.
  return `${matchedRollups({ filter: rollup, kind: rollup.kind, by: {}, isByDay: true, now }, parameters)}
select case when (select n from at_least) >= ${limitParameter} then ${limitParameter} else (
  select case when ${suffices} then least(coalesce(n, 0), ${limitParameter}) else ${counted} end from accuracy left join matched on true
) end`;
}
