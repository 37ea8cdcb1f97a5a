import { type EventSummary } from "#core/event.ts";
import { EVENT_OVERHEAD } from "#core/store/log.ts";
import { type Cursor, cutAt, type EventOrder, EXPORT_BATCH } from "#core/store/search.ts";
import { type FullKey } from "#core/store/writer.ts";

import { documentId, type Source } from "../document.ts";
import { and, NONE, type Query, toLong } from "../filter/query.ts";
import { narrow, search, searchEach, type View } from "./view.ts";

// A document's source is compressed in large blocks and has the payload, so reading it is slow and has no useful bound.
// Reads therefore list hits from doc values first, and then load only what they need, in batches of known size.

/** What the index alone knows about an event. */
export interface Hit extends Cursor, FullKey {
  readonly acceptTime: number;
  readonly dataSize: number;
  /** Whether {@link Listing.doubtful} selects it. */
  readonly isDoubtful: boolean;
}

/** A sort order. */
export interface Order {
  readonly sort: readonly object[];
  /** Needed to continue after a position. */
  valuesOf?(after: Cursor): readonly (string | number)[];
}

const byTime = (direction: "asc" | "desc"): Order => ({
  sort: [{ time: direction }, { partition: direction }, { offset: direction }],
  valuesOf: ({ occurredAt, partition, offset }) => [toLong(occurredAt), partition, toLong(offset)],
});

/** The orders of searches. */
export const ORDERS: Readonly<Record<EventOrder, Order>> = {
  time: byTime("asc"),
  "time desc": byTime("desc"),
};

/** OpenSearch's default limit on the position of a search's last hit. */
export const MAX_HITS = 10_000;

/** The hits to list. */
export interface Listing {
  readonly query: Query;
  readonly size: number;
  readonly order?: Order;
  readonly after?: Cursor | undefined;
  /** How many hits to skip. */
  readonly from?: number;
  readonly doubtful?: Query;
  /** Lists only the first hit for each value of this field. */
  readonly distinct?: string;
}

interface RawHit {
  readonly fields: Readonly<
    Record<"time" | "offset" | "source" | "id", [string]> &
      Record<"partition" | "receive_time" | "data_size", [number]>
  >;
  readonly matched_queries?: readonly string[];
}

/** With a format, a long is returned as text, with all its digits. */
const FIELDS = [
  { field: "time", format: "0" },
  { field: "offset", format: "0" },
  "source",
  "id",
  "partition",
  "receive_time",
  "data_size",
];

/** Returns the hits of each listing, one listing after the other. */
export async function listHits(view: View, listings: readonly Listing[]): Promise<readonly Hit[]> {
  const searches = listings.map(({ query, size, order, after, from, doubtful = NONE, distinct }) => ({
    query: {
      bool: { filter: query, should: doubtful === NONE ? [] : { bool: { filter: doubtful, _name: "?" } } },
    },
    size,
    from,
    sort: order?.sort ?? ["_doc"],
    search_after: after && order?.valuesOf?.(after),
    collapse: distinct && { field: distinct },
    stored_fields: "_none_",
    docvalue_fields: FIELDS,
  }));
  const results = await searchEach<RawHit>(view, searches);
  return results
    .flatMap(({ hits }) => hits?.hits ?? [])
    .map(({ fields, matched_queries: matched }) => ({
      occurredAt: BigInt(fields.time[0]),
      partition: fields.partition[0],
      offset: BigInt(fields.offset[0]),
      source: fields.source[0],
      eventId: fields.id[0],
      acceptTime: fields.receive_time[0],
      dataSize: fields.data_size[0],
      isDoubtful: matched !== undefined,
    }));
}

/** Selects the events with these keys. */
export function withKeys(keys: readonly FullKey[]): Query {
  return keys.length === 0 ? NONE : { ids: { values: keys.map(documentId) } };
}

/**
 * Returns the source of each event, in order; undefined if it is not stored, or `only` does not select it.
 *
 * @param part "payload" has the attributes too. The caller limits the payloads' size, such as with {@link inBatches}.
 */
export async function loadSources(
  view: View,
  keys: readonly FullKey[],
  part: "attributes" | "payload",
  ...only: readonly Query[]
): Promise<readonly (Source | undefined)[]> {
  const sources: (Source | undefined)[] = [];
  for (let from = 0; from < keys.length; from += MAX_HITS) {
    const some = keys.slice(from, from + MAX_HITS);
    const { hits } = await search<{ readonly _id: string; readonly _source: Source }>(
      narrow(
        view,
        some.map(({ occurredAt }) => occurredAt),
      ),
      { query: and(withKeys(some), ...only), size: some.length, _source: part === "payload" || [part] },
    );
    const found = new Map(hits?.hits?.map((hit) => [hit._id, hit._source]));
    sources.push(...some.map((key) => found.get(documentId(key))));
  }
  return sources;
}

/** Splits events into batches whose payloads can be loaded at once, and after each of which a cursor can point. */
export function* inBatches<Event extends Hit | EventSummary>(
  events: readonly Event[],
): Generator<readonly Event[]> {
  for (let from = 0; from < events.length;) {
    const rest = events.slice(from);
    const { length } = firstBytes(rest.slice(0, EXPORT_BATCH.events), EXPORT_BATCH.bytes);
    const batch = rest.slice(0, cutAt(rest, length));
    from += batch.length;
    yield batch;
  }
}

/** The events that begin within a size. */
export function firstBytes<Event extends { readonly dataSize: number }>(
  events: readonly Event[],
  bytes: number,
): readonly Event[] {
  let total = 0;
  const last = events.findIndex(({ dataSize }) => (total += dataSize + EVENT_OVERHEAD) >= bytes);
  return last < 0 ? events : events.slice(0, last + 1);
}
