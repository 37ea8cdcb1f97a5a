import { type StoredLog } from "#core/store/log.ts";
import { type EventLookup } from "#core/store/lookup.ts";
import { type EventSearch, type SearchQuery } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Cluster } from "./cluster.ts";
import { areStored, countStored } from "./log/positions.ts";
import { offsetsOfNewest, offsetsSince, readLog } from "./log/read.ts";
import { findAt, findByName, getEvent, timesOf, labelsOf } from "./lookup.ts";
import { aggregateEvents, eventsAt } from "./search/aggregate.ts";
import { countFacets } from "./search/facets.ts";
import { listTypes, readOverview } from "./search/overview.ts";
import { boundsOf, exportEvents, payloadStarts, readPage } from "./search/pages.ts";
import { SCAN_SIZE } from "./search/scan.ts";
import { countMatches, histogramOfMatches, summarize } from "./search/summaries.ts";

/** The reads of events. The rest of `EventReader` describes checkpoints, retention and disk space. */
export type OpenSearchReader = EventSearch &
  EventLookup &
  Pick<StoredLog, "readLog" | "offsetsSince" | "offsetsOfNewest" | "areStored" | "countStored">;

/** The limits of reads. */
export interface ReaderOptions {
  /** A request to OpenSearch, or a re-check of events without a budget, fails after this long. Default: 30 s. */
  readonly timeoutMs?: number | undefined;
  /** How many events a read with a budget checks before it gives a partial result. */
  readonly minEvents?: number;
}

/** Reads events from a cluster. Each read sees every event that `db`, which may be a replica, has as committed. */
export function createOpenSearchReader(
  cluster: Cluster,
  db: Database,
  { timeoutMs = 30_000, minEvents = SCAN_SIZE }: ReaderOptions = {},
): OpenSearchReader {
  const reader = { cluster, db: db.borrowed?.client ?? db.pool, timeoutMs };
  return {
    page: (query, signal) => readPage(reader, { ...query, minEvents }, signal),
    payloadStarts: (...rest) => payloadStarts(reader, ...rest),
    export: (query, signal) => exportEvents(reader, { ...query, minEvents }, signal),
    aggregate: (query, signal) => aggregateEvents(reader, db, { ...query, minEvents }, signal),
    eventsAt: (...rest) => eventsAt(reader, ...rest),
    count: (query, signal) => summarize(reader, query, minEvents, countMatches, signal),
    facets: (query, signal) => summarize(reader, query, minEvents, countFacets, signal),
    histogram: (query, signal) => summarize(reader, query, minEvents, histogramOfMatches, signal),
    overview: (...rest) => readOverview(reader, ...rest),
    listTypes: (...rest) => listTypes(reader, ...rest),
    adviceFor,

    get: (...rest) => getEvent(reader, ...rest),
    timesOf: (...rest) => timesOf(reader, ...rest),
    labelsOf: (...rest) => labelsOf(reader, ...rest),
    findByName: (...rest) => findByName(reader, ...rest),
    findAt: (positions, limit, _, signal) => findAt(reader, positions, limit, signal),

    readLog: (...rest) => readLog(reader, ...rest),
    offsetsSince: (...rest) => offsetsSince(reader, ...rest),
    offsetsOfNewest: (...rest) => offsetsOfNewest(reader, ...rest),
    areStored: (...rest) => areStored(reader, ...rest),
    countStored: (...rest) => countStored(reader, ...rest),
  };
}

function adviceFor(query: SearchQuery): string {
  const range =
    boundsOf(query).from === undefined
      ? "add a time range, such as time >= now-1d"
      : "shorten the time range";
  return `Narrow the filter: ${range}, or add a condition with =.`;
}
