import { restrictFilter } from "#core/filter/restrict.ts";
import { type Covered, type OrderedQuery, type SearchQuery } from "#core/store/search.ts";
import { type EventStore, StoreUnavailableError } from "#core/store/store.ts";
import { type Visibility } from "#core/tenants/visibility.ts";
import { isTransientReadError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { onOneConnection } from "#postgres/db/read.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { fetchEvents, JOIN, listKeys } from "./fetch.ts";
import { logFloor, retained } from "./log/floor.ts";
import { offsetsOfNewest } from "./log/newest.ts";
import { logProgress } from "./log/positions.ts";
import { readLog } from "./log/reader.ts";
import { offsetsSince } from "./log/seek.ts";
import { lockLog } from "./log/segments.ts";
import { areStored, countStored, listCommitted, seekCommitted } from "./log/stored-offsets.ts";
import { findAt, findByName, getEvent, timesOf, labelsOf } from "./lookup.ts";
import { readUsage } from "./partitions/usage.ts";
import { readOverview } from "./rollups/overview.ts";
import { listTypes } from "./rollups/types.ts";
import { adviceFor } from "./search/advice.ts";
import { aggregateEvents, eventsAt } from "./search/aggregate.ts";
import { facetEvents } from "./search/facets.ts";
import { summarizeSlices } from "./search/partial-summary.ts";
import { payloadStarts } from "./search/payload-starts.ts";
import { narrowBySubjectIfFaster } from "./search/row-groups/subjects.ts";
import { exportEvents, searchPage } from "./search/search.ts";
import { countEvents, histogramEvents } from "./search/summaries.ts";
import { explainTimeout } from "./search/timeouts.ts";
import { eraseEvents } from "./write/erase.ts";
import { insertNew, writeEvents } from "./write/events.ts";
import { findRejected, rejectionOf } from "./write/rejected-rows.ts";

export { createStoreMaintenance, setUpStore } from "./maintenance/maintenance.ts";
export * from "./move/read.ts";
export * from "./move/tables.ts";
export { SEARCH_SETTINGS } from "./search/search.ts";

/**
 * Facets are exact for up to `candidates` matches. Above that, only the newest `sample` are counted: a larger one would
 * dominate the cost of an unfiltered first page.
 */
const FACET_LIMITS = { candidates: 50_000, sample: 3_000 };

/**
 * Creates the store on a pool. To serve searches, the pool needs {@link SEARCH_SETTINGS}.
 *
 * @param minRows every call with a budget checks at least this many events. The default takes a few milliseconds.
 */
export function createEventStore(db: Database, minRows = 1_000): EventStore<Tx> {
  const budgetOf = ({ budgetMs: ms }: Pick<OrderedQuery, "budgetMs">) =>
    ms === undefined ? undefined : { ms, minRows };
  const reading =
    <Arguments extends unknown[], T>(read: (db: Database, ...rest: Arguments) => Promise<T>) =>
    (...rest: Arguments): Promise<T> =>
      read(db, ...rest).catch(throwReadError);
  const throwSearchError = async (error: unknown): Promise<never> =>
    throwReadError(await explainTimeout(db, error));
  async function* streaming<T>(items: AsyncIterable<T>): AsyncGenerator<T> {
    try {
      yield* items;
    } catch (error) {
      await throwSearchError(error);
    }
  }
  const summarizing =
    <Query extends OrderedQuery, T>(
      summarize: (db: Database, query: NoInfer<Query>, signal?: AbortSignal) => Promise<T>,
    ) =>
    async (request: Query, signal?: AbortSignal): Promise<Covered<T>> => {
      const query = restricted(request);
      const ofPart = async ({ filter, now }: SearchQuery, limited?: AbortSignal) => {
        const all = { ...query, filter, now, order: "time desc", after: undefined, limit: Infinity } as const;
        return summarize(db, { ...query, filter: await narrowBySubjectIfFaster(db, all, limited) }, limited);
      };
      const budget = budgetOf(query);
      if (budget !== undefined)
        return summarizeSlices(db, query, budget, ofPart, signal).catch(throwSearchError);
      return { value: await ofPart(query, signal).catch(throwSearchError), bounds: undefined };
    };
  return {
    page: (query, signal) =>
      searchPage(db, restricted(query), budgetOf(query), signal).catch(throwSearchError),
    payloadStarts: reading(payloadStarts),
    export: (query, signal) => streaming(exportEvents(db, restricted(query), budgetOf(query), signal)),
    aggregate: (query, signal) => streaming(aggregateEvents(db, restricted(query), budgetOf(query), signal)),
    eventsAt: (query, signal) => streaming(eventsAt(db, restricted(query), signal)),
    count: summarizing(countEvents),
    facets: summarizing((_, query, signal) => facetEvents(db, { ...query, ...FACET_LIMITS }, signal)),
    histogram: summarizing(histogramEvents),
    overview: reading(readOverview),
    listTypes: reading(listTypes),
    adviceFor,

    get: reading(getEvent),
    timesOf: reading(timesOf),
    labelsOf: reading(labelsOf),
    findByName: reading(findByName),
    findAt: reading(findAt),

    logProgress: reading(logProgress),
    onOneServer: (read, signal) =>
      onOneConnection(db, (one) => read(createEventStore(one, minRows)), signal).catch(throwReadError),
    logFloor: reading(logFloor),
    readLog: reading(readLog),
    offsetsSince: reading(offsetsSince),
    offsetsOfNewest: (topic, query, signal) =>
      offsetsOfNewest(db, topic, restricted(query), signal).catch(throwReadError),
    areStored: reading(areStored),
    countStored: reading(countStored),
    retained: reading(retained),
    usage: reading(readUsage),

    write: writeEvents,
    insertNew,
    rejectionOf,
    findRejected: (events, signal) => findRejected(db, events, signal),
    fetch: fetchEvents,
    join: JOIN,
    listKeys,
    erase: eraseEvents,
    listCommitted,
    seekCommitted,
    lockLog,
  };
}

/** Behind this file, a query's visibility is a condition of its filter, which the planner treats like any other. */
function restricted<Query extends SearchQuery & { readonly visibility: Visibility }>(query: Query): Query {
  return { ...query, filter: restrictFilter(query.filter, query.visibility) };
}

/** Throws StoreUnavailableError if a read may succeed later, and otherwise the error itself. */
export function throwReadError(error: unknown): never {
  const isTransient = error instanceof Error && isTransientReadError(error);
  throw isTransient ? new StoreUnavailableError(error.message, { cause: error }) : error;
}
