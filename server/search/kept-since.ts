import { earliestStatedTimes } from "#core/aggregate/gaps.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { timeBounds } from "#core/filter/time-bounds.ts";
import { mayMatchEvents } from "#core/retention/may-match.ts";
import { type StoredLog } from "#core/store/log.ts";
import { type OrderedQuery } from "#core/store/search.ts";
import { seesAllEvents, type Visibility } from "#core/tenants/visibility.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readExpiredTimes } from "#postgres/retention/expired-times.ts";
import { listShortParts, type ShortPart } from "#postgres/retention/short-parts.ts";

/** What a reader asks for, and what it may see. */
export type ReaderQuery = Pick<OrderedQuery, "filter" | "now" | "visibility">;

/** Where to find out what retention has removed. */
export interface RetentionSource {
  readonly database: Database;
  readonly store: Pick<StoredLog, "retained" | "logFloor">;
  /** The events topic. */
  readonly topic: string;
}

/**
 * Returns the time before which a query may lack events because of retention, in microseconds since 1970. Returns
 * undefined if it lacks none.
 */
export async function findKeptSince(
  source: RetentionSource,
  query: ReaderQuery,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  const long = await findLongCutoff(source, query.visibility, signal);
  const short = findShortCutoff(await listShortParts(source.database, signal), query);
  const time = Math.max(long, short);
  return time === -Infinity ? undefined : BigInt(time) * 1_000n;
}

/** Like {@link findKeptSince}, but returns undefined unless the filter expressly asks for a time whose events may have expired. */
export async function findKeptSinceIfAsked(
  source: RetentionSource,
  query: ReaderQuery,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  const { time, receiveTime } = earliestStatedTimes(query);
  if (time === undefined && receiveTime === undefined) return undefined;
  const keptSince = await findKeptSince(source, query, signal);
  if (keptSince === undefined) return undefined;
  if (time !== undefined && time < keptSince) return keptSince;
  if (receiveTime === undefined) return undefined;
  if (receiveTime < keptSince) return keptSince;
  // An event expires by its `time`, so an event that came late can expire soon after it was received.
  const floor = await source.store.logFloor(source.topic, signal);
  const lastRemovedReceiveMs = floor.receiveTime ?? -Infinity;
  return Number(receiveTime / 1_000n) <= lastRemovedReceiveMs ? keptSince : undefined;
}

/** In milliseconds since 1970, or -Infinity. */
async function findLongCutoff(
  { database, store, topic }: RetentionSource,
  visibility: Visibility,
  signal: AbortSignal,
): Promise<number> {
  const { removedBefore, expiredBefore } = await readExpiredTimes(database, signal);
  // Whether the expired time had events would tell a restricted reader about those of others.
  if (!seesAllEvents(visibility) && expiredBefore !== undefined) return expiredBefore;
  // Weir 0.12 and earlier removed events without recording a time.
  const { hasRemovedEvents, since } = await store.retained(topic, signal);
  const oldest = hasRemovedEvents ? (since ?? removedBefore ?? Date.now()) : undefined;
  return Math.max(removedBefore ?? -Infinity, oldest ?? -Infinity);
}

/** In milliseconds since 1970, or -Infinity. Only the parts count whose removed events the query may match. */
function findShortCutoff(parts: readonly ShortPart[], { filter, now, visibility }: ReaderQuery): number {
  const end = filter && timeBounds(filter, now).before;
  const visible = restrictFilter(filter, visibility);
  const matching = parts.filter(({ pattern, removedTypes: types }) =>
    mayMatchEvents(visible, { pattern, types }),
  );
  // A restricted reader learns only that a type which it may read has expired, and not when others had such events.
  const patterns = new Set(matching.map(({ pattern }) => pattern));
  const spans = seesAllEvents(visibility)
    ? matching.map(({ from, removedBefore }) => ({ from, before: removedBefore }))
    : parts
        .filter(({ pattern }) => patterns.has(pattern))
        .map(({ from, expiredBefore }) => ({ from, before: expiredBefore }));
  const overlapping = spans.filter(({ from }) => end === undefined || BigInt(from) * 1_000n < end);
  return Math.max(...overlapping.map(({ before }) => before ?? -Infinity));
}
