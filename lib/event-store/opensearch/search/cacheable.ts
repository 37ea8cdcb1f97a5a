import { DAY_MICROS } from "#core/time-units.ts";

import { type IndexRow, isShort } from "../catalog/indices.ts";
import { and, not, or, type Query } from "../filter/query.ts";
import { type Result, search, type View } from "./view.ts";

// OpenSearch caches a shard's counts until the shard changes, with the request as the key. A range such as "the last 30
// days" would make every request a new one, although it selects the whole of all indices but the first and last.

/** Runs a search without hits, such that an index within its time range can answer from the cache when that range moves. */
export function aggregate<Aggregations = never>(
  view: View,
  query: Query,
  rest: object,
): Promise<Result<never, Aggregations>> {
  return search(view, { query: withTimesAtEdges(query, view.indices), ...rest });
}

/** The parts of a query that {@link withTimesAtEdges} looks at. */
interface Node {
  readonly bool?: Readonly<Record<string, Query | readonly Query[]>>;
  readonly range?: { readonly time?: Readonly<Partial<Record<"gt" | "gte" | "lt" | "lte", string>>> };
}

/** Returns an equivalent query. A shard resolves conditions on `_index` before it computes the cache key. */
function withTimesAtEdges(query: Query, indices: readonly IndexRow[]): Query {
  const { bool, range }: Node = query;
  if (bool !== undefined) {
    const clauses = Object.entries(bool).map(([occur, some]) => [
      occur,
      [some].flat().map((each) => withTimesAtEdges(each, indices)),
    ]);
    return { bool: Object.fromEntries(clauses) };
  }
  if (range?.time === undefined) return query;
  const { gt, gte, lt, lte } = range.time;
  const selects = (time: bigint): boolean =>
    (gt === undefined || time > BigInt(gt)) &&
    (gte === undefined || time >= BigInt(gte)) &&
    (lt === undefined || time < BigInt(lt)) &&
    (lte === undefined || time <= BigInt(lte));
  const edges = indices.filter(
    ({ firstDay, endDay }) =>
      !selects(BigInt(firstDay) * DAY_MICROS) || !selects(BigInt(endDay) * DAY_MICROS - 1n),
  );
  // Every shard looks up each name, so a long list would cost more than it saves.
  if (edges.length === indices.length || edges.filter((index) => !isShort(index)).length > 2) return query;
  const isEdge = { terms: { _index: edges.map(({ name }) => name) } };
  return or(not(isEdge), and(isEdge, query));
}
