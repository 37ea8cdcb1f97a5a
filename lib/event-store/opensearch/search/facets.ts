import { type Facet, type FacetField, type FacetRequest, type SearchQuery } from "#core/store/search.ts";
import { fieldSets, severityRange } from "#core/store/summaries.ts";

import { and, anyOf, between, not, type Query } from "../filter/query.ts";
import { leafOf } from "../filter/terms.ts";
import { aggregate } from "./cacheable.ts";
import { listHits, ORDERS } from "./hits.ts";
import { exactQuery } from "./scan.ts";
import { type Buckets, SEVERITIES } from "./summaries.ts";
import { narrow, searchEach, type View } from "./view.ts";

/** How many values each shard reports. With more, the counts that OpenSearch adds up may be too low. */
export const SHARD_VALUES = 5_000;

/** These have few values as a rule, so every match is counted. Subjects and extensions can differ in every event. */
const CATEGORIES: ReadonlySet<FacetField> = new Set(["type", "source", "severity", "tags"]);

/** Implements `EventSearch.facets`. A field with too many values is counted among the newest matches. */
export async function countFacets(
  view: View,
  { filter, now, fields, values }: SearchQuery & FacetRequest,
): Promise<readonly Facet[]> {
  const sets = fieldSets(filter, fields).map(async (set) => {
    const query = await exactQuery(view, { filter: set.filter, now });
    const [facets, isIncomplete] = await Promise.all([
      countMatches(view, query, set.fields, values),
      findOversized(view, query, set.fields),
    ]);
    return facets.map((facet) => (isIncomplete.has(facet.field) ? { ...facet, capped: true } : facet));
  });
  const facets = (await Promise.all(sets)).flat();
  return fields.map((field) => facets.find((facet) => facet.field === field)!);
}

/** Returns the fields for which a match may have a value that is too long to be counted. */
async function findOversized(
  view: View,
  query: Query,
  fields: readonly FacetField[],
): Promise<ReadonlySet<FacetField>> {
  const limited = fields.filter(
    (field) => field === "subject" || field === "tags" || field.startsWith("ext."),
  );
  const searches = limited.map((field) => {
    // Every such value was cut in `leaves`. So were some shorter ones, which only a field with one value tells apart.
    const isCut = anyOf("leaves", [leafOf(field, "cut")]);
    const isOversized = field === "subject" ? and(isCut, not({ exists: { field } })) : isCut;
    return { query: and(isOversized, query), track_total_hits: 1 };
  });
  const results = await searchEach(view, searches);
  return new Set(limited.filter((_, at) => (results[at]!.hits?.total?.value ?? 0) > 0));
}

async function countMatches(
  view: View,
  query: Query,
  fields: readonly FacetField[],
  values: number,
): Promise<readonly Facet[]> {
  const [last] = await listHits(view, [{ query, order: ORDERS["time desc"], from: SHARD_VALUES, size: 1 }]);
  const categories = fields.filter((field) => last === undefined || CATEGORIES.has(field));
  const whole = await countValues(view, query, categories, values);
  if (last === undefined) return whole;
  const exact = whole.filter(({ capped }) => !capped);
  const rest = fields.filter((field) => !exact.some((facet) => facet.field === field));
  const bounds = { from: last.occurredAt };
  const newest = await countValues(narrow(view, bounds), and(query, between("time", bounds)), rest, values);
  return [...exact, ...newest.map((facet) => ({ ...facet, capped: true, sampleSize: SHARD_VALUES }))];
}

/** A facet is `capped` if its counts are not exact. */
async function countValues(
  view: View,
  query: Query,
  fields: readonly FacetField[],
  values: number,
): Promise<readonly Facet[]> {
  if (fields.length === 0) return [];
  const aggs = Object.fromEntries(fields.map((field, at) => [at, { terms: termsOf(field, values) }]));
  const { aggregations } = await aggregate<Record<number, Buckets<string>>>(view, query, { aggs });
  return fields.map((field, at) => {
    const { buckets = [], doc_count_error_upper_bound: error = 0 } = aggregations?.[at] ?? {};
    const found = buckets.map(({ key, doc_count: count }) => ({
      value: field.startsWith("ext.") ? key.slice(key.indexOf("=") + 1) : key,
      count,
    }));
    return {
      field,
      values: field === "severity" ? byRange(found).slice(0, values) : found,
      capped: error > 0,
    };
  });
}

function termsOf(field: FacetField, size: number): object {
  if (field === "severity") return { field, size: SEVERITIES };
  // A shard that reports its limit exactly counts as having more.
  const limits = { size, shard_size: SHARD_VALUES + 1 };
  if (CATEGORIES.has(field)) return { field, ...limits };
  // By default, OpenSearch would number all values of the field first, again after every refresh.
  const ofMatches = { ...limits, execution_hint: "map" };
  if (field === "subject") return { field, ...ofMatches };
  return { field: "ext", include: `${field.slice("ext.".length)}=.*`, ...ofMatches };
}

function byRange(severities: Facet["values"]): Facet["values"] {
  const ranges = Map.groupBy(severities, ({ value }) => severityRange(Number(value)));
  return [...ranges]
    .map(([range, all]) => ({ value: String(range), count: all.reduce((sum, { count }) => sum + count, 0) }))
    .toSorted((a, b) => b.count - a.count || Number(a.value) - Number(b.value));
}
