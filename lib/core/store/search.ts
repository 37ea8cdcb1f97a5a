import { type Aggregation } from "../aggregate/aggregation.ts";
import { type AggregatePlan } from "../aggregate/plan.ts";
import { occurredAt } from "../event-time.ts";
import { type EventSummary, type StoredEvent } from "../event.ts";
import { type TimeBounds } from "../filter/time-bounds.ts";
import { type Filter } from "../filter/tree.ts";
import { type AllEvents, type Visibility } from "../tenants/visibility.ts";

/**
 * Finds and summarizes events by filter. The matches are exactly the visible events that core's evaluator accepts.
 *
 * Apart from its speed, no result depends on events that are not visible. In particular, a tenant's partial result ends
 * at the time of an event that the tenant sees.
 */
export interface EventSearch {
  /**
   * Returns up to `size` matches without payloads. If the budget runs out, the page has fewer events, perhaps none, but
   * always continues past the query's cursor. No page or batch ends between events at one cursor ({@link cutAt}).
   */
  page(query: ScanQuery & { readonly size: number }, signal?: AbortSignal): Promise<Page<EventSummary>>;
  /** Returns the first `bytes` of each event's payload; undefined if it has none, or is no longer stored. */
  payloadStarts(
    events: readonly EventSummary[],
    bytes: number,
    signal?: AbortSignal,
  ): Promise<readonly (Uint8Array | undefined)[]>;
  /**
   * Yields all matches with payloads, in batches of limited size, each read when the last has been consumed. With a
   * budget, a slow scan reports its progress in batches that may be empty.
   */
  export(query: ScanQuery, signal?: AbortSignal): AsyncIterable<Page<StoredEvent>>;
  /**
   * Adds each match once to an aggregation, which the last step has. Each step is limited, and runs when the one before
   * has been consumed. It yields to the event loop every few milliseconds.
   *
   * @throws AggregateLimitError if the matches exceed a limit.
   */
  aggregate(query: AggregateQuery, signal?: AbortSignal): AsyncIterable<AggregateStep>;
  /** Yields the matches that are at some cursors, with payloads, in any order, in batches as `export` does. */
  eventsAt(query: CursorsQuery, signal?: AbortSignal): AsyncIterable<readonly StoredEvent[]>;
  /** Counts the matches, up to `limit`. */
  count(query: OrderedQuery & { readonly limit: number }, signal?: AbortSignal): Promise<Covered<number>>;
  /** Returns each field's most frequent values, ignoring the conditions on that field alone (`withoutField`). */
  facets(query: OrderedQuery & FacetRequest, signal?: AbortSignal): Promise<Covered<readonly Facet[]>>;
  /** Counts the matches by the shortest interval that fits {@link MAX_BUCKETS}; undefined if nothing matches. */
  histogram(query: OrderedQuery, signal?: AbortSignal): Promise<Covered<Histogram | undefined>>;
  /** Counts all events of whole hours. It is fast for any range. */
  overview(query: OverviewQuery, signal?: AbortSignal): Promise<Overview>;
  /**
   * Returns the first types of stored events in byte order, each with its number of recent events, which may be 0. It is
   * fast for any number of events and types. It may lag as far as `overview` does.
   */
  listTypes(query: TypeQuery, signal?: AbortSignal): Promise<ReadonlyMap<string, number>>;
  /** A sentence on how to make a query faster in this store, for when it has timed out. */
  adviceFor(query: SearchQuery): string;
}

/** Selects events. */
export interface SearchQuery {
  /** Undefined matches every event. */
  readonly filter: Filter | undefined;
  /** The value of `now` in the filter, in milliseconds since 1970. */
  readonly now: number;
}

/** Newest or oldest first. Ties are ordered by (partition, offset) in the same direction. */
export type EventOrder = "time desc" | "time";

/** Selects events in an order. */
export interface OrderedQuery extends SearchQuery {
  readonly visibility: Visibility;
  readonly order: EventOrder;
  /** If set, a query that takes longer returns what it has for the first part of the order, instead of failing. */
  readonly budgetMs?: number | undefined;
  /** Whether similar queries are likely to follow, so that the store may fill its caches for them. Default: false. */
  readonly isInteractive?: boolean | undefined;
}

/** A position in the order. It need not be that of an event. */
export interface Cursor {
  readonly occurredAt: bigint;
  readonly partition: number;
  readonly offset: bigint;
}

/** An event's position in the order. */
export function cursorOf(event: EventSummary | StoredEvent): Cursor {
  const { partition, offset } = event.position;
  return { occurredAt: occurredAt(event), partition, offset };
}

type Ordered = Cursor | EventSummary | StoredEvent;

/**
 * Whether no cursor lies between two events. Offsets repeat after `weir log move` and in a recreated topic, so each of
 * those logs can have an event with the same time, partition and offset.
 */
export function isSameCursor(first: Ordered, second: Ordered): boolean {
  const [a, b] = [first, second].map((each) => ("position" in each ? cursorOf(each) : each));
  return a!.offset === b!.offset && a!.partition === b!.partition && a!.occurredAt === b!.occurredAt;
}

/**
 * How many of these ordered events to take instead of `count`, so that continuing after the last one skips none. It is
 * more than `count` only if more than that many share the first cursor.
 */
export function cutAt(events: readonly Ordered[], count: number): number {
  const splits = (at: number): boolean =>
    at > 0 && at < events.length && isSameCursor(events[at - 1]!, events[at]!);
  let end = Math.min(count, events.length);
  while (splits(end)) end -= 1;
  if (end > 0) return end;
  for (end = Math.min(count, events.length); splits(end);) end += 1;
  return end;
}

/** Selects the matches after a cursor. */
export interface ScanQuery extends OrderedQuery, Pick<Continuation, "hint"> {
  /** Undefined for the first page. */
  readonly after: Cursor | undefined;
}

/** Where a search or export continues. */
export interface Continuation {
  readonly after: Cursor;
  /**
   * A number from 1 to 2³² − 1 that the store wants back with the cursor. It may affect how fast the next page is, and
   * where a partial one ends, but never which events are found: it passes through clients.
   */
  readonly hint?: number | undefined;
  /** Whether `after` is how far a scan has come, rather than the last event of a full page or batch. */
  readonly isPartial: boolean;
}

/** Consecutive matches. */
export interface Page<Event> {
  readonly events: readonly Event[];
  /** Undefined if there are no more matches. */
  readonly next: Continuation | undefined;
}

/** The limits of a batch of {@link EventSearch.export}. Its last payload may end beyond `bytes`. */
export const EXPORT_BATCH = { events: 256, bytes: 4_194_304 } as const;

/** The input of {@link EventSearch.aggregate}. With a budget, a slow scan takes a step in about that time. */
export interface AggregateQuery extends Omit<OrderedQuery, "order"> {
  readonly plan: AggregatePlan;
}

/** How far an aggregation has come, or its result. Clients see the progress, so it must not depend on hidden events. */
export type AggregateStep =
  | {
      /** At least this many matches were added. */ readonly count: number;
      /** The time that a scan has reached, newest first. */ readonly searchedTo?: bigint | undefined;
    }
  | { readonly aggregation: Aggregation };

/** The input of {@link EventSearch.eventsAt}. */
export interface CursorsQuery extends SearchQuery {
  readonly visibility: Visibility;
  readonly cursors: readonly Cursor[];
}

/** A summary and the events that it covers. */
export interface Covered<T> {
  readonly value: T;
  /** Undefined if the summary is complete. Otherwise it covers exactly the matches within these bounds. */
  readonly bounds: TimeBounds | undefined;
}

/** A field that can have a facet, named as in a filter. */
export type FacetField = "type" | "source" | "subject" | "severity" | "tags" | `ext.${string}`;

/** The facets to compute. */
export interface FacetRequest {
  readonly fields: readonly FacetField[];
  /** The maximum number of values per field. */
  readonly values: number;
}

/** A field's most frequent values. */
export interface Facet {
  readonly field: FacetField;
  /** Most frequent first, with ties ordered by value. A severity is the first OpenTelemetry number of its range. */
  readonly values: readonly { readonly value: string; readonly count: number }[];
  /** Whether some matches were not counted. */
  readonly capped: boolean;
  /** If there are so many matches that only the newest were counted, about how many those are. */
  readonly sampleSize?: number;
}

/** The maximum number of buckets in a histogram. */
export const MAX_BUCKETS = 120;

/** Event counts over time. */
export interface Histogram {
  /** The length of an interval in seconds. */
  readonly interval: number;
  /** Contiguous and oldest first; at most {@link MAX_BUCKETS}. */
  readonly buckets: readonly Bucket[];
}

/** One interval of a histogram. */
export interface Bucket {
  /** Microseconds since 1970; a multiple of the interval. */
  readonly start: bigint;
  readonly count: number;
  /** Keyed by the first OpenTelemetry severity number of each range; undefined for events without a severity. */
  readonly bySeverity: ReadonlyMap<number | undefined, number>;
}

/** The input of {@link EventSearch.overview}. */
export interface OverviewQuery {
  readonly visibility: AllEvents;
  /** The start of the first hour and the end of the last, in hours since 1970. */
  readonly firstHour: number;
  readonly endHour: number;
  /** The interval length in hours. Intervals start at multiples of it since 1970. */
  readonly intervalHours: number;
  /** The maximum number of types, and of sources, to return. */
  readonly values: number;
}

/** The most frequent values. */
export interface TopValues {
  /** Most frequent first. */
  readonly values: readonly { readonly value: string; readonly count: number }[];
  /** Events counted under no value, listed or not, because their hour had too many distinct values. */
  readonly untracked: number;
}

/** The event counts of a range. */
export interface Overview {
  /** Covers the whole range. The first and last buckets may extend beyond it. */
  readonly histogram: Histogram;
  readonly types: TopValues;
  readonly sources: TopValues;
  /**
   * Events stored more than this many milliseconds ago are counted. 0 means all are; undefined means that it is
   * not known.
   */
  readonly stalenessMs: number | undefined;
}

/** The input of {@link EventSearch.listTypes}. */
export interface TypeQuery {
  readonly visibility: AllEvents;
  /** Only types after this one. */
  readonly after: string;
  /** Only types that contain this text, without regard to the case of ASCII letters. */
  readonly containing: string;
  /** If set, only these types. */
  readonly among?: readonly string[] | undefined;
  readonly limit: number;
  /** Events from this time on are recent. It is midnight UTC, in microseconds since 1970. */
  readonly since: bigint;
}
