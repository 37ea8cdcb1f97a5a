import { mayMatchKnown } from "#core/filter/partly-known.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type Filter } from "#core/filter/tree.ts";
import { mayMatchRemoved, type ShortPart } from "#core/retention/parts.ts";
import { type Retained, type StoredLog } from "#core/store/log.ts";
import { type OrderedQuery } from "#core/store/search.ts";
import { seesAllEvents, type Visibility } from "#core/tenants/visibility.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type ExpiredTimes, readExpiredTimes } from "#postgres/retention/expired-times.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

/** What a reader asks for, and what it may see. */
export type ReaderQuery = Pick<OrderedQuery, "filter" | "now" | "visibility">;

/** Where to find out what retention has removed. */
export interface RetentionSource {
  readonly database: Database;
  readonly store: Pick<StoredLog, "retained">;
  /** The events topic. */
  readonly topic: string;
}

/** A range of `time` from which events were removed, in milliseconds since 1970. */
interface RemovedSpan {
  /** Undefined if it has no start. */
  readonly from?: number;
  /** Undefined if nothing was removed. */
  readonly before: number | undefined;
}

/**
 * Returns the time before which a query may lack events because of retention, in microseconds since 1970. Returns
 * undefined if it lacks none. A filter without a start asks for every event since the first.
 */
export async function findKeptSince(
  source: RetentionSource,
  { filter, now, visibility }: ReaderQuery,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  const parts = await listShortParts(source.database, signal);
  const retained = await source.store.retained(source.topic, signal);
  const expired = await readExpiredTimes(source.database, signal);

  /** The end of a span if the filter may match its removed events, and otherwise -Infinity. */
  function endIfAsked({ from, before }: RemovedSpan, lastReceived = -Infinity): number {
    if (before === undefined) return -Infinity;
    // An event expires by its `time`, so an event that came late can expire soon after it was received.
    const removed = {
      time: { ...(from !== undefined && { from: toMicros(from) }), before: toMicros(before) },
      receiveTime: { before: toMicros(Math.max(before, lastReceived + 1)) },
    };
    return mayMatchKnown(filter, removed, now) ? before : -Infinity;
  }

  const shortSpans = findShortSpans(parts, restrictFilter(filter, visibility), visibility);
  const time = Math.max(
    endIfAsked({ before: findLongCutoff(expired, retained, visibility) }, expired.lastReceived.long),
    ...shortSpans.map((span) => endIfAsked(span, expired.lastReceived.short)),
  );
  return time === -Infinity ? undefined : toMicros(time);
}

function toMicros(millis: number): bigint {
  return BigInt(millis) * 1_000n;
}

function findLongCutoff(
  { removedBefore, expiredBefore }: ExpiredTimes,
  { hasRemovedEvents, since }: Retained,
  visibility: Visibility,
): number | undefined {
  // Whether the expired time had events would tell a restricted reader about those of others.
  if (!seesAllEvents(visibility) && expiredBefore !== undefined) return expiredBefore;
  if (!hasRemovedEvents) return removedBefore;
  // Weir 0.12 and earlier removed events without recording a time.
  return Math.max(removedBefore ?? -Infinity, since ?? removedBefore ?? Date.now());
}

/** Only the parts count whose removed sources and types the filter may match. */
function findShortSpans(
  parts: readonly ShortPart[],
  visible: Filter | undefined,
  visibility: Visibility,
): RemovedSpan[] {
  const matching = parts.filter((part) => mayMatchRemoved(visible, part));
  if (seesAllEvents(visibility))
    return matching.map(({ from, removedBefore }) => ({ from, before: removedBefore }));
  // A restricted reader learns only that a type which it may read has expired, and not when others had such events.
  const patterns = new Set(matching.map(({ pattern }) => pattern));
  return parts
    .filter(({ pattern }) => patterns.has(pattern))
    .map(({ from, expiredBefore }) => ({ from, before: expiredBefore }));
}
