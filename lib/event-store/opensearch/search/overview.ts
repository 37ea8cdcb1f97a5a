import { type Overview, type OverviewQuery, type TopValues, type TypeQuery } from "#core/store/search.ts";
import { overviewBuckets } from "#core/store/summaries.ts";
import { HOUR_MICROS } from "#core/time-units.ts";

import { ALL, and, anyOf, between, MAX_PATTERN, patternOf } from "../filter/query.ts";
import { aggregate } from "./cacheable.ts";
import { SHARD_VALUES } from "./facets.ts";
import { MAX_HITS } from "./hits.ts";
import { type Buckets, countByTime } from "./summaries.ts";
import { openView, type Reader, search } from "./view.ts";

// These aggregate every event of their range. Their requests repeat, so OpenSearch's request cache has the result of each
// shard that has not changed since.

/** Implements `EventSearch.overview`. */
export async function readOverview(
  reader: Reader,
  request: OverviewQuery,
  signal?: AbortSignal,
): Promise<Overview> {
  const bounds = {
    from: BigInt(request.firstHour) * HOUR_MICROS,
    before: BigInt(request.endHour) * HOUR_MICROS,
  };
  const view = await openView(reader, bounds, signal);
  const query = between("time", bounds);
  const top = (field: string): object => ({
    terms: { field, size: request.values, shard_size: SHARD_VALUES },
  });
  const [histogram, { aggregations }] = await Promise.all([
    countByTime(view, query, overviewBuckets(request)),
    aggregate<Record<"types" | "sources", Buckets<string>>>(view, query, {
      aggs: { types: top("type"), sources: top("source") },
    }),
  ]);
  return {
    histogram,
    types: topOf(aggregations?.types),
    sources: topOf(aggregations?.sources),
    stalenessMs: 0,
  };
}

function topOf(found: Buckets<string> | undefined): TopValues {
  return {
    values: found?.buckets.map(({ key, doc_count: count }) => ({ value: key, count })) ?? [],
    untracked: found?.doc_count_error_upper_bound ?? 0,
  };
}

/** Implements `EventSearch.listTypes`. */
export async function listTypes(
  reader: Reader,
  { after, containing, among, since, limit }: TypeQuery,
  signal?: AbortSignal,
): Promise<ReadonlyMap<string, number>> {
  // OpenSearch gets only the start of a long text, so the rest is checked here.
  const start = Array.from(containing).slice(0, MAX_PATTERN.length).join("");
  const query = and(
    after === "" ? ALL : { range: { type: { gt: after } } },
    start === ""
      ? ALL
      : { wildcard: { type: { value: patternOf(["", start, ""]), case_insensitive: true } } },
    among === undefined ? ALL : anyOf("type", among),
  );
  const terms = { field: "type", size: start === containing ? limit : MAX_HITS, order: { _key: "asc" } };
  const { aggregations } = await search<never, { types: Buckets<string, { recent: { doc_count: number } }> }>(
    await openView(reader, {}, signal),
    { query, aggs: { types: { terms, aggs: { recent: { filter: between("time", { from: since }) } } } } },
  );
  const types = aggregations?.types.buckets.filter(({ key }) => lower(key).includes(lower(containing))) ?? [];
  return new Map(types.slice(0, limit).map(({ key, recent }) => [key, recent.doc_count]));
}

const lower = (text: string): string => text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase());
