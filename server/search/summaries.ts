import { type MessageInitShape } from "@bufbuild/protobuf";
import { type ConnectError } from "@connectrpc/connect";
import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { type Covered, type EventSearch, type FacetField, type OrderedQuery } from "#core/store/search.ts";
import {
  type MissingSummarySchema,
  type SearchEventsResponseSchema,
  Summary,
} from "#gen/weir/v1/search_pb.ts";
import { type ErrorMapper } from "../rpc/error-mapper.ts";
import { reasonOf } from "../rpc/errors.ts";
import { type RequestFields } from "../rpc/fields/fields.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type RunRead, type Read } from "./reads.ts";
import { toFacetMessage, toHistogramMessage } from "./summary-mappers.ts";

/** A summary that a search can request. */
export type SummaryKind = typeof Summary.FACETS | typeof Summary.HISTOGRAM | typeof Summary.TOTAL;

const ALL: readonly SummaryKind[] = [Summary.FACETS, Summary.HISTOGRAM, Summary.TOTAL];

const KNOWN: readonly Summary[] = [...ALL, Summary.NONE];

const FACET_FIELDS: readonly FacetField[] = ["type", "source", "subject", "severity", "tags"];
const FACET_VALUES = 20;
/** The highest `count` of a total. Without a histogram, counting stops here. */
const TOTAL_LIMIT = 10_001;

/** Validates the requested summaries. The default is all of them on a first page and none on later pages. */
export function readSummaries(
  requested: readonly Summary[],
  isFirstPage: boolean,
  fields: RequestFields,
): readonly SummaryKind[] {
  for (const [index, each] of requested.entries()) {
    if (KNOWN.includes(each)) continue;
    const description = `Unknown summary ${each}. Use SUMMARY_FACETS, SUMMARY_HISTOGRAM, SUMMARY_TOTAL or SUMMARY_NONE.`;
    fields.check(`summaries[${index}]`, description);
  }
  if (requested.length === 0) return isFirstPage ? ALL : [];
  return ALL.filter((each) => requested.includes(each));
}

/** Dependencies of {@link summarize}. */
export interface SummariesOptions {
  readonly store: EventSearch;
  readonly runRead: RunRead;
  readonly mapError: ErrorMapper;
  /** The extension attributes that have a facet. */
  readonly facetExtensions: readonly string[];
}

/** The summary fields of a search response. */
export type SummariesMessage = Pick<
  MessageInitShape<typeof SearchEventsResponseSchema>,
  "facets" | "histogram" | "total" | "missing" | "partialSummaries"
>;

/**
 * Computes the summaries concurrently, each with its own permit, at a lower priority than pages. The total is the
 * histogram's sum, and is counted only if there is none. A summary that fails is listed in `missing` and does not affect
 * the others. Never rejects.
 */
export async function summarize(
  { store, runRead, mapError, facetExtensions }: SummariesOptions,
  query: OrderedQuery & Pick<Read, "share">,
  wanted: readonly SummaryKind[],
  signal: AbortSignal,
): Promise<SummariesMessage> {
  const { share } = query;
  const missing: MessageInitShape<typeof MissingSummarySchema>[] = [];
  /** Returns undefined if the summary is not wanted, or has failed. */
  const attempt = async <T>(
    summary: SummaryKind,
    method: Read["method"],
    work: () => Promise<Covered<T>>,
  ): Promise<Covered<T> | undefined> => {
    if (!wanted.includes(summary)) return undefined;
    try {
      const read = { method, share, signal, priority: "later", advice: store.adviceFor(query) } as const;
      return await runRead(read, work);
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
  const counting = attempt(Summary.FACETS, "facets", () =>
    store.facets({ ...query, fields, values: FACET_VALUES }, signal),
  );
  const histogram = await attempt(Summary.HISTOGRAM, "histogram", () => store.histogram(query, signal));
  const total =
    histogram !== undefined && wanted.includes(Summary.TOTAL)
      ? { ...histogram, value: histogram.value?.buckets.reduce((sum, { count }) => sum + count, 0) ?? 0 }
      : await attempt(Summary.TOTAL, "total", () => store.count({ ...query, limit: TOTAL_LIMIT }, signal));
  const facets = await counting;
  const capped = total !== undefined && total.value >= TOTAL_LIMIT;
  const isExact = total?.bounds === undefined && (histogram !== undefined || !capped);
  const covered = [
    [Summary.FACETS, facets?.bounds],
    [Summary.HISTOGRAM, histogram?.bounds],
    // A total that has reached its limit is final, whatever range it covers.
    [Summary.TOTAL, capped ? undefined : total?.bounds],
  ] as const;
  return {
    facets: facets?.value.map(toFacetMessage) ?? [],
    ...(histogram?.value && { histogram: toHistogramMessage(histogram.value) }),
    ...(total && {
      total: {
        count: BigInt(Math.min(total.value, TOTAL_LIMIT)),
        capped,
        ...(isExact && { exactCount: BigInt(total.value) }),
      },
    }),
    missing: missing.toSorted(bySummary),
    partialSummaries: covered.flatMap(([summary, bounds]) =>
      bounds ? { summary, ...toTimeRange(bounds) } : [],
    ),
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
