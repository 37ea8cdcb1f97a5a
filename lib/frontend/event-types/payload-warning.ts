import { type Client } from "@connectrpc/connect";

import { costOf } from "#core/filter/cost.ts";
import { type JsonNode } from "#core/filter/examine.ts";
import { parseNewOrStoredFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { quoteFilterValue } from "#core/filter/quote.ts";
import { and } from "#core/filter/text.ts";
import { type Filter } from "#core/filter/tree.ts";
import { readPayload } from "#core/payload/read.ts";
import { describePayloadMismatch } from "#core/subscriptions/payload-warning.ts";
import { attributeOf, dataOf } from "#sdk/cloudevents/read-message.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import { type SearchService } from "#gen/weir/v1/search_pb.ts";

/** The payloads that have been read, by the filter that found them. */
export type Samples = Map<string, Promise<readonly JsonNode[]>>;
const MAX_SAMPLES = 32;

type Search = Pick<Client<typeof SearchService>, "exportEvents">;

/**
 * Returns a warning if the newest events that a subscription's filter could match have its paths with another JSON type or
 * spelling. Rejects if the events cannot be read.
 *
 * @param samples lets the calls for many filters share what they read.
 */
export async function findPayloadWarning(
  search: Search,
  text: string,
  { tenant, signal }: { readonly tenant: string | undefined; readonly signal: AbortSignal },
  samples: Samples = new Map(),
): Promise<string | undefined> {
  const parsed = parseNewOrStoredFilter(text);
  if (!parsed.ok || parsed.value === undefined || costOf(parsed.value) === 0) return undefined;
  const ofTenant = tenant === undefined ? "" : `ext.tenant = ${quoteFilterValue(tenant)}`;
  const filter = and(printFilter(withoutPayload(parsed.value, false)), ofTenant, "time >= now-7d");
  if (!samples.has(filter)) {
    if (samples.size === MAX_SAMPLES) samples.clear();
    samples.set(filter, readSample(search, filter, signal));
  }
  const payloads = await samples.get(filter)!;
  return payloads.length === 0 ? undefined : describePayloadMismatch(parsed.value, payloads);
}

async function readSample(search: Search, filter: string, signal: AbortSignal): Promise<readonly JsonNode[]> {
  const done = new AbortController();
  try {
    // The first batch is the sample, so the server limits its size.
    for await (const { events } of search.exportEvents(
      { filter },
      { signal: AbortSignal.any([signal, done.signal]) },
    ))
      if (events.length > 0) return events.map(payloadOf);
    return [];
  } finally {
    done.abort();
  }
}

/** Widens a filter to the events that it would match with a suitable payload. Undefined stands for all events. */
function withoutPayload(filter: Filter, isNegated: boolean): Filter | undefined {
  if (costOf(filter) === 0) return isNegated ? { kind: "not", of: filter } : filter;
  if (filter.kind === "not") return withoutPayload(filter.of, !isNegated);
  if (filter.kind !== "and" && filter.kind !== "or") return undefined;
  const needsAll = (filter.kind === "and") !== isNegated;
  const of = filter.of.flatMap((each) => withoutPayload(each, isNegated) ?? []);
  if (!needsAll && of.length < filter.of.length) return undefined;
  return of.length > 1 ? { kind: needsAll ? "and" : "or", of } : of[0];
}

function payloadOf({ cloudEvent }: Event): JsonNode {
  const bytes = dataOf(cloudEvent);
  const payload = readPayload({
    data: bytes && { bytes, protoType: undefined },
    datacontenttype: attributeOf(cloudEvent, "datacontenttype"),
  });
  return payload !== undefined && "root" in payload ? (payload.root as JsonNode) : null;
}
