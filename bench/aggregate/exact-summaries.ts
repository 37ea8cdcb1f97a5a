import { isDeepStrictEqual } from "node:util";

import { compareStrings } from "#core/filter/strings.ts";
import { SEVERITY_NAMES } from "#core/search/severity.ts";
import { type SearchEventsResponse } from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";

/** A search of a range of time, as a filter and in plain SQL. */
export interface Search {
  readonly filter: string;
  readonly sql: { readonly range: string; readonly condition: string };
  /** The facet that ignores the condition, if any does. */
  readonly ownField?: string;
}

const FACET_VALUES = 20;
const COLUMNS: Readonly<Record<string, string>> = {
  type: "type",
  source: "source",
  subject: "subject",
  severity: `(array['${SEVERITY_NAMES.join("', '")}'])[(severity + 3) / 4]`,
  tags: "array_to_string(tags, ',')",
  "ext.tenant": "extensions ->> 'tenant'",
  "ext.region": "extensions ->> 'region'",
};

/** The summaries of a response that are missing or sampled. */
export function inexactIn({ missing, facets, total }: SearchEventsResponse): readonly string[] {
  const sampled = facets.filter(({ capped }) => capped).map(({ field }) => field);
  const isMissing = missing.length > 0 || total?.exactCount === undefined;
  return isMissing ? [...sampled, "a missing summary"] : sampled;
}

interface Row {
  /** The index of the counted column. */
  readonly at: number;
  readonly value: string | null;
  readonly in_range: number;
  readonly matching: number;
}

/** Throws unless the histogram, and each facet that is not sampled, have the counts of plain SQL. */
export async function checkSummaries(
  db: Database,
  search: Search,
  found: SearchEventsResponse,
): Promise<void> {
  const facets = found.facets.filter(({ capped }) => !capped);
  const { interval, buckets } = found.histogram!;
  const bucketStart = `extract(epoch from date_bin('${interval!.seconds} seconds', occurred_at, '1970-01-01Z'))::int8::text`;
  const columns = [...facets.map(({ field }) => COLUMNS[field]!), bucketStart];
  const names = columns.map((_, at) => `c${at}`);
  const { rows } = await db.pool.query<Row>(`
    select case ${names.map((name, at) => `when grouping(${name}) = 0 then ${at}`).join(" ")} end as at,
      coalesce(${names.join(", ")}) as value, count(*)::int as in_range, count(*) filter (where is_match)::int as matching
    from (
      select ${columns.map((column, at) => `(${column}) collate "C" as c${at}`).join(", ")}, ${search.sql.condition} as is_match
      from events.event where ${search.sql.range}
    ) as event group by grouping sets (${names.join(", ")})`);
  const countsAt = (at: number, field: string): ReadonlyMap<string, number> => {
    const counts = new Map<string, number>();
    for (const row of rows.filter((each) => each.at === at && each.value)) {
      const count = field === search.ownField ? row.in_range : row.matching;
      const values = field === "tags" ? new Set(row.value!.split(",")) : [row.value!];
      if (count > 0) for (const value of values) counts.set(value, (counts.get(value) ?? 0) + count);
    }
    return counts;
  };
  const check = (
    what: string,
    actual: ReadonlyMap<string, number>,
    expected: ReadonlyMap<string, number>,
  ): void => {
    if (!isDeepStrictEqual(actual, expected))
      throw new Error(`For ${search.filter}, ${what} differs from plain SQL.`);
  };
  for (const [at, { field, values }] of facets.entries()) {
    const ranked = [...countsAt(at, field)].toSorted((a, b) => b[1] - a[1] || compareStrings(a[0], b[0]));
    const actual = new Map(values.map(({ value, count }) => [value, Number(count)]));
    check(`the facet ${field}`, actual, new Map(ranked.slice(0, FACET_VALUES)));
  }
  const filled = buckets.filter(({ count }) => count > 0n);
  const actual = new Map(filled.map(({ startTime, count }) => [String(startTime!.seconds), Number(count)]));
  check("the histogram", actual, countsAt(facets.length, "time"));
}
