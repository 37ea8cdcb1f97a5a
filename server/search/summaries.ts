import { type MessageInitShape } from "@bufbuild/protobuf";
import { type ConnectError } from "@connectrpc/connect";
import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { type Violation } from "#core/reason.ts";
import {
  type MissingSummarySchema,
  type PartialSummarySchema,
  type SearchEventsResponseSchema,
  Summary,
} from "#gen/weir/v1/search_pb.ts";
import {
  type Budget,
  countEvents,
  facetEvents,
  type FacetField,
  histogramEvents,
  summarizeWithin,
} from "#postgres/store/search/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type ErrorMapper } from "../rpc/error-mapper.ts";
import { reasonOf } from "../rpc/errors.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { adviceFor } from "./advice.ts";
import { type SearchQuery } from "./query.ts";
import { type RunRead, type Read } from "./reads.ts";
import { toFacetMessage, toHistogramMessage } from "./summary-mappers.ts";

/** A summary that a search can request. */
export type SummaryKind = typeof Summary.FACETS | typeof Summary.HISTOGRAM | typeof Summary.TOTAL;

const ALL: readonly SummaryKind[] = [Summary.FACETS, Summary.HISTOGRAM, Summary.TOTAL];

const KNOWN: readonly Summary[] = [...ALL, Summary.NONE];

const FACET_FIELDS: readonly FacetField[] = ["type", "source", "subject", "severity", "tags"];
/**
 * A facet lists up to FACET_VALUES values. Counts are exact for up to FACET_CANDIDATES matching events; above that,
 * only the newest FACET_SAMPLE are counted. A larger sample would dominate the cost of an unfiltered first page.
 */
const FACET_VALUES = 20;
const FACET_CANDIDATES = 50_000;
const FACET_SAMPLE = 3_000;
/** Counting stops here. */
const TOTAL_LIMIT = 10_001;

/** Validates the requested summaries. The default is all of them on a first page and none on later pages. */
export function readSummaries(
  requested: readonly Summary[],
  isFirstPage: boolean,
): { readonly wanted: readonly SummaryKind[]; readonly violations: readonly Violation[] } {
  const violations = requested.flatMap((each, index): Violation[] => {
    if (KNOWN.includes(each)) return [];
    const description = `Unknown summary ${each}. Use SUMMARY_FACETS, SUMMARY_HISTOGRAM, SUMMARY_TOTAL or SUMMARY_NONE.`;
    return [{ field: `summaries[${index}]`, reason: "INVALID_REQUEST", description }];
  });
  if (requested.length === 0) return { wanted: isFirstPage ? ALL : [], violations };
  return { wanted: ALL.filter((each) => requested.includes(each)), violations };
}

/** Dependencies of {@link summarize}. */
export interface SummariesOptions {
  /** Read-only. */
  readonly database: Database;
  readonly runRead: RunRead;
  readonly mapError: ErrorMapper;
  /** The extension attributes that have a facet. */
  readonly facetExtensions: readonly string[];
  /** If set, a summary that takes longer covers only part of the time range. */
  readonly budget: Budget | undefined;
}

/** The summary fields of a search response. */
export type SummariesMessage = Pick<
  MessageInitShape<typeof SearchEventsResponseSchema>,
  "facets" | "histogram" | "total" | "missing" | "partialSummaries"
>;

/**
 * Computes the summaries concurrently, each with its own statement and permit, at a lower priority than pages. A
 * summary that fails is listed in `missing` and does not affect the others. Never rejects.
 */
export async function summarize(
  { database, runRead, mapError, facetExtensions, budget }: SummariesOptions,
  query: Pick<SearchQuery, "filter" | "now" | "order">,
  wanted: readonly SummaryKind[],
  signal: AbortSignal,
): Promise<SummariesMessage> {
  const missing: MessageInitShape<typeof MissingSummarySchema>[] = [];
  const partial: MessageInitShape<typeof PartialSummarySchema>[] = [];
  const attempt = async <T>(
    summary: SummaryKind,
    method: Read["method"],
    work: (query: Pick<SearchQuery, "filter" | "now">, signal: AbortSignal | undefined) => Promise<T>,
  ): Promise<T | undefined> => {
    if (!wanted.includes(summary)) return undefined;
    try {
      const read = { method, signal, priority: "later", advice: adviceFor(query) } as const;
      if (budget === undefined) return await runRead(read, () => work(query, signal));
      const { value, bounds } = await runRead(read, () =>
        summarizeWithin(database, query, budget, work, signal),
      );
      // A total that has reached its limit is final, whatever range it covers.
      if (bounds !== undefined && value !== TOTAL_LIMIT) partial.push({ summary, ...toTimeRange(bounds) });
      return value;
    } catch (cause) {
      const error: ConnectError = mapError(cause, `weir.v1.SearchService/SearchEvents ${method}`);
      missing.push({ summary, reason: reasonOf(error) ?? "INTERNAL", message: error.rawMessage });
      return undefined;
    }
  };
  const fields: readonly FacetField[] = [
    ...FACET_FIELDS,
    ...facetExtensions.map((name) => `ext.${name}` as const),
  ];
  const [facets, histogram, count] = await Promise.all([
    attempt(Summary.FACETS, "facets", (part, limited) =>
      facetEvents(
        database,
        { ...part, fields, candidates: FACET_CANDIDATES, sample: FACET_SAMPLE, values: FACET_VALUES },
        limited,
      ),
    ),
    attempt(Summary.HISTOGRAM, "histogram", (part, limited) => histogramEvents(database, part, limited)),
    attempt(Summary.TOTAL, "total", (part, limited) =>
      countEvents(database, { ...part, limit: TOTAL_LIMIT }, limited),
    ),
  ]);
  return {
    facets: facets?.map(toFacetMessage) ?? [],
    ...(histogram && { histogram: toHistogramMessage(histogram) }),
    ...(count !== undefined && { total: { count: BigInt(count), capped: count === TOTAL_LIMIT } }),
    missing: missing.toSorted(bySummary),
    partialSummaries: partial.toSorted(bySummary),
  };
}

function toTimeRange({ from, before }: TimeBounds) {
  return {
    ...(from !== undefined && { startTime: fromMicros(from) }),
    ...(before !== undefined && { endTime: fromMicros(before) }),
  };
}

function bySummary(a: { readonly summary?: Summary }, b: { readonly summary?: Summary }): number {
  return (a.summary ?? 0) - (b.summary ?? 0);
}
