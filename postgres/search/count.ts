import { type Parameters } from "../db/parameters.ts";
import { matchedSums, sumsFor } from "../rollups/matches.ts";
import { type Question } from "./planner/plan.ts";
import { selectSome } from "./sql.ts";
import { type StoreStatistics } from "./planner/store-statistics.ts";

/**
 * A query for how many events match, counted up to `limit`: one row, one column. The events are counted only where the sums by hour
 * cannot tell.
 */
export function compileCount(
  { filter, now, limit }: Question & { readonly limit: number },
  statistics: StoreStatistics,
  parameters: Parameters,
): string {
  const found = selectSome("1", { filter, now, limit }, statistics, parameters);
  const counted = `(select count(*) from (${found}) as counted)`;
  const most = parameters.bind(limit, "int8");
  const asked = sumsFor({ filter, now }, statistics);
  if (asked === undefined) return `select least(${counted}, ${most})`;
  // Of all events there are at least as many as the sums know of, behind a backlog too. Types that are not kept apart may be others.
  const suffices = asked.kind === "all" ? `is_exact or n >= ${most}` : "is_exact";
  // The sums alone come first: under load that spares the thousands of events that are in no sum yet.
  return `${matchedSums({ asked, kind: asked.kind, by: {}, isByDay: true, now }, parameters)}
select case when (select n from at_least) >= ${most} then ${most} else (
  select case when ${suffices} then least(coalesce(n, 0), ${most}) else ${counted} end from told left join matched on true
) end`;
}
