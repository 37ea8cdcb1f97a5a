import { isRestricted } from "#core/filter/restrict.ts";
import { type Facet, type FacetField, type SearchQuery } from "#core/store/search.ts";
import { type FieldSet, fieldSets } from "#core/store/summaries.ts";
import { createParameters, type Parameters } from "#postgres/db/encoding/parameters.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { SEVERITY_RANGE } from "../event-row.ts";
import { matchedRollups, rollupFilterIfFaster, type RollupQuery } from "../rollups/matches.ts";
import { compileCount } from "./count.ts";
import { estimateEvents } from "./planner/plan.ts";
import { type StoreStatistics, storeStatistics } from "./planner/statistics.ts";
import { estimateSaving, MATCH_COSTS } from "./row-groups/costs.ts";
import { type FacetQuery, facetsInGroups, type GroupFacet } from "./row-groups/summaries/facets.ts";
import { areGroupsFaster, SummaryTimeoutError } from "./row-groups/summaries/summarize.ts";
import { selectAll, selectNewest } from "./sql.ts";

/**
 * Returns each field's most frequent values among the matches, ignoring the filter's conditions on that field alone
 * (`withoutField`). Row groups and rollups count every match, however many, unless the field has too many distinct values.
 * Counting in SQL takes one statement, or two if the estimate was on the wrong side of `candidates`.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function facetEvents(
  db: Database,
  query: FacetQuery,
  signal?: AbortSignal,
): Promise<readonly Facet[]> {
  const sets = fieldSets(query.filter, query.fields);
  const facets = new Map<FacetField, Facet>();
  const addBySql = async (isWanted: (field: FacetField) => boolean): Promise<void> => {
    const wanted = sets
      .map(({ filter, fields }) => ({ filter, fields: fields.filter(isWanted) }))
      .filter(({ fields }) => fields.length > 0);
    if (wanted.length === 0) return;
    for (const facet of await countBySql(db, wanted, query, signal)) facets.set(facet.field, facet);
  };

  const inGroups = await countInGroupsIfFaster(db, sets, query, signal);
  // A restricted reader must get the same result in either way, so it never gets a sample from the row groups.
  const hidesEvents = isRestricted(query.filter);
  for (const { facet } of inGroups) if (!(facet.capped && hidesEvents)) facets.set(facet.field, facet);
  await addBySql((field) => !facets.has(field));

  // SQL does better than a sample from the row groups if the matches are few, or if the newest groups have hardly any. If
  // it is too slow, the sample stays, so that the other facets are not lost.
  const poorSamples = inGroups
    .filter(
      ({ facet, areMany }) => facet.capped && !hidesEvents && (!areMany || facet.sampleSize! < query.sample),
    )
    .map(({ facet }) => facet.field);
  await addBySql((field) => poorSamples.includes(field)).catch((error: unknown) => {
    if (!(error instanceof QueryTimeoutError)) throw error;
  });
  return query.fields.map((field) => facets.get(field)!);
}

/** Returns no facets if the groups are too many to read in time, because SQL can still count a sample. */
async function countInGroupsIfFaster(
  db: Database,
  sets: readonly FieldSet[],
  query: FacetQuery,
  signal: AbortSignal | undefined,
): Promise<readonly GroupFacet[]> {
  const { now, candidates } = query;
  const statistics = await storeStatistics(db);
  // SQL would only sample so many matches, so the row groups are worth it even if they are slower.
  const areMany = ({ filter }: FieldSet): boolean => estimateEvents({ filter, now }, statistics) > candidates;
  const wanted = sets.filter((set) => {
    const saving = estimateSaving({ filter: set.filter, now }, MATCH_COSTS.counted, statistics);
    return saving > 0 || (saving > -Infinity && areMany(set));
  });
  if (!wanted.some((set) => areMany(set) || areGroupsFaster({ filter: set.filter, now }, statistics)))
    return [];
  try {
    return await facetsInGroups(db, wanted, query, signal);
  } catch (error) {
    if (error instanceof SummaryTimeoutError) return [];
    throw error;
  }
}

async function countBySql(
  db: Database,
  found: readonly FieldSet[],
  query: FacetQuery,
  signal: AbortSignal | undefined,
): Promise<readonly Facet[]> {
  const statistics = await storeStatistics(db);
  const { now, candidates } = query;
  const fields = found.flatMap((set) => set.fields);
  const sets = found.map((set) => ({
    ...set,
    areMany: estimateEvents({ filter: set.filter, now }, statistics) > candidates,
  }));
  const count = (of: readonly SizedSet[]): Promise<readonly FacetRow[]> => {
    const parameters = createParameters();
    const compiled = of.map((set, index) => compileSet(set, index, query, statistics, parameters));
    const text = `with ${compiled.flatMap(({ ctes }) => ctes).join(", ")} ${compiled.flatMap(({ parts }) => parts).join(" union all ")}`;
    return read<FacetRow>(db, parameters.statement(text), signal);
  };
  const isLarge = (row: FacetRow): boolean => row.value === null && Number(row.count) > candidates;
  let rows = await count(sets);
  const corrected = sets.map((set) => {
    const size = rows.find(({ field, value }) => value === null && set.fields.includes(field));
    return size === undefined || isLarge(size) === set.areMany ? set : { ...set, areMany: !set.areMany };
  });
  if (corrected.some((set, index) => set !== sets[index])) rows = await count(corrected);
  return fields.map((field) => {
    const fieldRows = rows.filter((row) => row.field === field);
    const capped = fieldRows.some(isLarge);
    return {
      field,
      values: fieldRows.flatMap(({ value, count: n }) =>
        value === null ? [] : [{ value, count: Number(n) }],
      ),
      capped,
      ...(capped && { sampleSize: query.sample }),
    };
  });
}

interface FacetRow {
  readonly field: FacetField;
  /** Null if `count` is the number of events counted. Facets from rollups have no such row. */
  readonly value: string | null;
  readonly count: string;
}

interface SizedSet extends FieldSet {
  /** Whether the set is believed to have more than `candidates` events. */
  readonly areMany: boolean;
}

/** SQL for a set's events and each field's counts. The events are not read if the rollups suffice. */
function compileSet(
  { filter, fields, areMany }: SizedSet,
  index: number,
  { now, candidates, sample, values }: FacetQuery,
  statistics: StoreStatistics,
  parameters: Parameters,
): { readonly ctes: readonly string[]; readonly parts: readonly string[] } {
  const { bind } = parameters;
  const limit = bind(values, "int8");
  const [size, found] = [`size${index}`, `found${index}`];
  const rollups = fields.map((field) => rollupQueryOf(field, { filter, now }, statistics));
  // If a few events must be read for one field anyway, they give the other fields faster than rollups would.
  const useRollups = areMany || rollups.every((each) => each !== undefined);
  const [ctes, parts, columns]: [string[], string[], string[]] = [[], [], []];
  for (const [at, field] of fields.entries()) {
    const name = bind(field, "text");
    const rollup = useRollups ? rollups[at] : undefined;
    const column = columnOf(field, parameters);
    let needsEvents = "true";
    if (rollup === undefined) columns.push(`${column} as v${at}`);
    else {
      const fromRollups = `rollup${index}_${at}`;
      ctes.push(
        `${fromRollups} (v, n, is_exact) as materialized (${compileRollupFacet(rollup, limit, parameters)})`,
      );
      needsEvents = `not (select bool_and(is_exact) from ${fromRollups})`;
      columns.push(`case when ${needsEvents} then ${column} end as v${at}`);
      parts.push(
        `select ${name} as field, v::text as value, n::int8 as count from ${fromRollups} where is_exact and v is not null`,
      );
    }
    const counted = `${found} where g = ${maskOf(at, fields.length)} and v${at} is not null and ${needsEvents}`;
    parts.push(
      `select ${name} as field, null as value, n as count from ${size} where ${needsEvents}`,
      field === "tags"
        ? `(select ${name}, tag, sum(n)::int8 as n from (select v${at} as v, n from ${counted}) as each, lateral (select distinct unnest(v) as tag) as own group by tag order by n desc, tag limit ${limit})`
        : `(select ${name}, v${at}::text as value, n from ${counted} order by n desc, v${at} limit ${limit})`,
    );
  }
  const what = columns.join(", ");
  if (areMany) {
    const newest = selectNewest(what, { filter, now, limit: sample }, statistics, parameters);
    ctes.push(
      `${size} (n) as materialized (${compileCount({ filter, now, limit: candidates + 1 }, statistics, parameters)})`,
      `${found} as materialized (${countValues(newest, fields.length)})`,
    );
  } else {
    const every = selectAll(what, { filter, now }, statistics, parameters);
    ctes.push(
      `${found} as materialized (${countValues(`${every} limit ${bind(candidates + 1, "int8")}`, fields.length)})`,
      `${size} (n) as materialized (select coalesce(sum(n), 0) from ${found} where g = ${maskOf(0, fields.length)})`,
    );
  }
  return { ctes, parts };
}

/** SQL: counts the values of columns v0, v1, … in one pass. `g` is the {@link maskOf} the counted column. */
function countValues(found: string, columns: number): string {
  const names = Array.from({ length: columns }, (_, at) => `v${at}`);
  return `select grouping(${names.join(", ")}) as g, ${names.join(", ")}, count(*) as n from (${found}) as found group by grouping sets (${names.map((name) => `(${name})`).join(", ")})`;
}

/** The GROUPING value for one column's groups: a bit is set for every other column, with the last column lowest. */
function maskOf(at: number, columns: number): number {
  return 2 ** columns - 1 - 2 ** (columns - 1 - at);
}

/** The rollup query for a field; undefined if rollups cannot serve it or would not be faster. */
function rollupQueryOf(
  field: FacetField,
  query: SearchQuery,
  statistics: StoreStatistics,
): RollupQuery | undefined {
  if (field !== "type" && field !== "source" && field !== "severity") return undefined;
  const by = field === "severity" ? undefined : field;
  const rollup = rollupFilterIfFaster(query, statistics, by);
  if (rollup === undefined) return undefined;
  return {
    filter: rollup,
    kind: by ?? rollup.kind,
    by: { v: by ?? SEVERITY_RANGE },
    isByDay: true,
    now: query.now,
  };
}

/** SQL: the most frequent values according to the rollups, and whether the counts are exact. */
function compileRollupFacet(rollups: RollupQuery, limit: string, parameters: Parameters): string {
  return `${matchedRollups(rollups, parameters)}
select v, n, is_exact from accuracy left join (select v, n from matched where v is not null order by n desc, v limit ${limit}) as top on true
order by n desc, v`;
}

function columnOf(field: FacetField, parameters: Parameters): string {
  if (field === "severity") return SEVERITY_RANGE;
  if (!field.startsWith("ext.")) return field;
  return `(extensions ->> ${parameters.bind(field.slice("ext.".length), "text")}) collate "C"`;
}
