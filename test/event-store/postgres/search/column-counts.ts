import { type SearchQuery } from "#core/store/search.ts";
import { MAX_UNGROUPED_OFFSETS } from "#event-store/postgres/search/row-groups/list.ts";
import { createGroupSource } from "#event-store/postgres/search/row-groups/source.ts";
import { type Counts, Tally } from "#event-store/postgres/search/row-groups/summaries/tally.ts";
import { type ColumnName } from "#event-store/row-groups/group.ts";
import { partsOfFilter, readMatches } from "#event-store/row-groups/matches/matches.ts";
import { type Database } from "#postgres/db/pool.ts";

/** The number of matches, and of each field's values among them. Undefined unless the columns alone answer for every event. */
export async function countInColumns(
  db: Database,
  query: SearchQuery,
  fields: readonly ColumnName[] = [],
): Promise<{ readonly total: number; readonly counts: readonly Counts[] } | undefined> {
  if (partsOfFilter(query) === undefined) return undefined;
  const tallies = fields.map(() => new Tally());
  let total = 0;
  const source = createGroupSource(db, query, { maxUngrouped: MAX_UNGROUPED_OFFSETS });
  const steps = readMatches(source, { ...query, parts: fields }, undefined);
  for await (const step of steps) {
    if (step.kind !== "rows") return undefined;
    for (const { group, rows } of step.matches) {
      total += rows.length;
      for (const [at, field] of fields.entries()) tallies[at]!.addRows(group.columns.get(field)!, rows);
    }
  }
  return { total, counts: await Promise.all(tallies.map((tally) => tally.toCounts(undefined, undefined))) };
}
