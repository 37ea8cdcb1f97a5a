import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { type Cursor, cutAt, type SearchQuery } from "#core/store/search.ts";
import { StoreTimeoutError } from "#core/store/store.ts";

import { toStoredEvent } from "../document.ts";
import { compileFilter } from "../filter/compile.ts";
import { ALL, and, NONE, or, type Query } from "../filter/query.ts";
import {
  type Hit,
  inBatches,
  listHits,
  type Listing,
  loadSources,
  type Order,
  ORDERS,
  withKeys,
} from "./hits.ts";
import { type View } from "./view.ts";

/** How many hits a scan lists at a time. Re-checking them takes about a tenth of a second. */
export const SCAN_SIZE = 500;

/** The input of {@link scan}. */
export interface Scan extends SearchQuery {
  /** Other events are left out. */
  readonly within?: Query;
  readonly order: Order;
  readonly after?: Cursor | undefined;
  /** How many hits to list at first, and then. */
  readonly sizes: readonly [first: number, later: number];
}

/** Consecutive matches. */
export interface Step {
  readonly matches: readonly Hit[];
  /** The last event that was considered, whether it matches or not; undefined if no other follows. */
  readonly through: Hit | undefined;
}

/** Yields a filter's matches in order, in steps of limited cost. Core's evaluator decides where the index cannot. */
export async function* scan(view: View, request: Scan): AsyncGenerator<Step> {
  const { filter, now, within = ALL, order, sizes } = request;
  const { possible, doubtful } = compileFilter(filter, now);
  const evaluate = createEvaluator(filter);
  const query = and(possible, within);
  if (query === NONE) return;
  for (let [after, size] = [request.after, sizes[0]]; ; size = sizes[1]) {
    const { hits, isEnd } = await listWhole(view, { query, doubtful, order, after, size });
    for (const batch of hits.some(({ isDoubtful }) => isDoubtful) ? inBatches(hits) : [hits]) {
      const unsure = batch.filter(({ isDoubtful }) => isDoubtful);
      const sources = await loadSources(view, unsure, "payload");
      const passed = new Set(
        unsure.filter((_, at) => sources[at] && evaluate(examine(toStoredEvent(sources[at])), now)),
      );
      const isLast = isEnd && batch.at(-1) === hits.at(-1);
      const matches = batch.filter((hit) => !hit.isDoubtful || passed.has(hit));
      yield { matches, through: isLast ? undefined : batch.at(-1) };
    }
    if (isEnd) return;
    after = hits.at(-1);
  }
}

/** Lists about `size` hits, without ending between two at one cursor. */
async function listWhole(view: View, listing: Listing): Promise<{ hits: readonly Hit[]; isEnd: boolean }> {
  const listed = await listHits(view, [{ ...listing, size: listing.size + 1 }]);
  const size = cutAt(listed, listing.size);
  if (size > listing.size) return listWhole(view, { ...listing, size });
  return { hits: listed.slice(0, size), isEnd: listed.length < listing.size };
}

/** Returns a function that throws StoreTimeoutError once a scan has taken longer than a read may. */
export function startTimeout({ timeoutMs }: View): () => void {
  const deadline = performance.now() + timeoutMs;
  return () => {
    if (performance.now() > deadline) throw tooManyToCheck();
  };
}

const tooManyToCheck = (): Error =>
  new StoreTimeoutError("The query timed out, because too many events must be checked one by one.");

/** The limit on the re-checked matches that a query names. */
const MAX_NAMED = 20_000;

/**
 * Returns a query that selects exactly a filter's matches among `within`. It names those that the index cannot decide.
 *
 * @throws StoreTimeoutError if there are too many of them.
 */
export async function exactQuery(
  view: View,
  { filter, now }: SearchQuery,
  within: Query = ALL,
): Promise<Query> {
  const { certain, doubtful } = compileFilter(filter, now);
  const checkTime = startTimeout(view);
  const named: Hit[] = [];
  const request = {
    filter,
    now,
    within: and(doubtful, within),
    order: ORDERS["time desc"],
    sizes: [SCAN_SIZE, SCAN_SIZE],
  } as const;
  for await (const { matches, through } of scan(view, request)) {
    if (named.push(...matches) > MAX_NAMED) throw tooManyToCheck();
    if (through !== undefined) checkTime();
  }
  return and(within, or(certain, withKeys(named)));
}
