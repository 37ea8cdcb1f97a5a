import { type MessageInitShape } from "@bufbuild/protobuf";
import { type ConnectError } from "@connectrpc/connect";
import { type Violation } from "#core/reason.ts";
import {
  type MissingSummarySchema,
  type SearchEventsResponseSchema,
  Summary,
} from "#gen/weir/v1/search_pb.ts";
import { countEvents, facetEvents, type FacetField, histogramEvents } from "#postgres/search/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type ErrorMapper } from "../rpc/error-mapper.ts";
import { reasonOf } from "../rpc/errors.ts";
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
}

/** The summary fields of a search response. */
export type SummariesMessage = Pick<
  MessageInitShape<typeof SearchEventsResponseSchema>,
  "facets" | "histogram" | "total" | "missing"
>;

/**
 * Computes the summaries concurrently, each with its own statement and permit, at a lower priority than pages. A
 * summary that fails is listed in `missing` and does not affect the others. Never rejects.
 */
export async function summarize(
  { database, runRead, mapError, facetExtensions }: SummariesOptions,
  query: Pick<SearchQuery, "filter" | "now">,
  wanted: readonly SummaryKind[],
  signal: AbortSignal,
): Promise<SummariesMessage> {
  const missing: MessageInitShape<typeof MissingSummarySchema>[] = [];
  const attempt = async <T>(
    summary: SummaryKind,
    method: Read["method"],
    work: () => Promise<T>,
  ): Promise<T | undefined> => {
    if (!wanted.includes(summary)) return undefined;
    try {
      return await runRead({ method, signal, priority: "later", advice: adviceFor(query) }, work);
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
    attempt(Summary.FACETS, "facets", () =>
      facetEvents(
        database,
        { ...query, fields, candidates: FACET_CANDIDATES, sample: FACET_SAMPLE, values: FACET_VALUES },
        signal,
      ),
    ),
    attempt(Summary.HISTOGRAM, "histogram", () => histogramEvents(database, query, signal)),
    attempt(Summary.TOTAL, "total", () => countEvents(database, { ...query, limit: TOTAL_LIMIT }, signal)),
  ]);
  return {
    facets: facets?.map(toFacetMessage) ?? [],
    ...(histogram && { histogram: toHistogramMessage(histogram) }),
    ...(count !== undefined && { total: { count: BigInt(count), capped: count === TOTAL_LIMIT } }),
    missing: missing.toSorted((a, b) => (a.summary ?? 0) - (b.summary ?? 0)),
  };
}
