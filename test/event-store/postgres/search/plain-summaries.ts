import { withoutField } from "#core/filter/without-field.ts";
import {
  type Facet,
  type FacetField,
  type Histogram,
  MAX_BUCKETS,
  type SearchQuery,
} from "#core/store/search.ts";
import { fieldOf, INTERVALS, toHistogram } from "#core/store/summaries.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { compileFilter } from "#postgres/filter/compile.ts";

// Answers a search's summaries from the matching rows, without the planner, rollups or row groups.

async function select<Row extends object>(
  db: Database,
  what: string,
  { filter, now }: SearchQuery,
): Promise<Row[]> {
  const parameters = createParameters();
  const matches = filter === undefined ? "true" : compileFilter(filter, { parameters, now });
  const text = `with found as (select * from events.event where ${matches}) ${what}`;
  return (await db.pool.query<Row>(text, [...parameters.values])).rows;
}

const VALUES: Readonly<Record<string, string>> = {
  severity: "(severity - 1) / 4 * 4 + 1",
  tags: "distinct unnest(tags)",
  "ext.tenant": `(extensions ->> 'tenant') collate "C"`,
};

/** The exact facet of each field, with up to 20 values. */
export function facetsInSql(
  db: Database,
  { filter, now }: SearchQuery,
  fields: readonly FacetField[],
): Promise<Facet[]> {
  const facetOf = async (field: FacetField): Promise<Facet> => {
    const values = await select<Facet["values"][number]>(
      db,
      `select each::text as value, count(*)::int as count from found, lateral (select ${VALUES[field] ?? field} as each) as one
        where each is not null group by each order by count desc, each limit 20`,
      { filter: withoutField(filter, fieldOf(field)), now },
    );
    return { field, values, capped: false };
  };
  return Promise.all(fields.map(facetOf));
}

/** Undefined if nothing matches. */
export async function histogramInSql(db: Database, query: SearchQuery): Promise<Histogram | undefined> {
  const rows = await select<{ second: number; severity: number | null; count: number }>(
    db,
    `select floor(extract(epoch from occurred_at))::float8 as second, severity, count(*)::int as count
      from found group by 1, 2 order by 1`,
    query,
  );
  if (rows.length === 0) return undefined;
  const bucketsOf = (interval: number) => ({
    interval,
    first: Math.floor(rows[0]!.second / interval),
    last: Math.floor(rows.at(-1)!.second / interval),
  });
  const range = INTERVALS.map(bucketsOf).find(({ first, last }) => last - first < MAX_BUCKETS)!;
  const counts = rows.map(({ second, severity, count }) => ({
    bucket: Math.floor(second / range.interval),
    severity: severity ?? undefined,
    count,
  }));
  return toHistogram(range, counts);
}

/** The number of all matches. */
export async function countInSql(db: Database, query: SearchQuery): Promise<number> {
  const [row] = await select<{ count: number }>(db, "select count(*)::int as count from found", query);
  return row!.count;
}
