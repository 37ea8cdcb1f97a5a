import { type LogOffsets, type LogPlace } from "#core/tail/cursor.ts";
import { placesOfNewest, placesSince } from "#postgres/log/seek.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Semaphore } from "../semaphore.ts";
import { type CursorOf } from "./cursors.ts";
import { furthest, hasReached, presentPart } from "./offsets.ts";
import { type TailReader } from "./reader.ts";
import { cursorAhead, cursorExpired, progressUnknown, tailCapacityReached } from "./errors.ts";
import { type TailQuestion } from "./request.ts";
import { type TailStore } from "./store.ts";

/** Dependencies of {@link findStart}. */
export interface TailStartOptions {
  readonly database: Database;
  readonly topic: string;
  readonly reader: TailReader;
  readonly store: TailStore;
  /** Limits database reads by tails to `reads` at once. */
  readonly turns: Semaphore;
  readonly reads: number;
  readonly cursorOf: CursorOf;
}

/** How long to wait for the consumer group's progress to be known and to reach the cursor. */
const KNOWN_MS = 3_000;
/** The assumed maximum skew between the servers' clocks (accept times) and PostgreSQL's clock (store times). */
const SKEW_MS = 60_000;
/** How many records per partition `last` searches. */
const LOOK_BACK = 100_000n;

/**
 * Resolves the position at which a tail starts.
 *
 * @throws ConnectError as documented for TailEvents, or a database error.
 */
export async function findStart(
  options: TailStartOptions,
  question: TailQuestion,
  signal: AbortSignal,
): Promise<LogPlace> {
  const { start, skips } = question;
  const { reader, cursorOf } = options;
  const { ring } = reader;
  const now = Date.now();
  const until = performance.now() + KNOWN_MS;
  while (ring.end === undefined) {
    const left = until - performance.now();
    if (left <= 0) throw progressUnknown();
    await ring.wait(left, signal);
    signal.throwIfAborted();
  }
  const { since } = reader.logs;
  if (start.at === "latest") return { offsets: ring.end, since };
  if (start.at === "cursor") {
    // With ON_LAG_SKIP, the stream itself reports the gap.
    const present = presentPart(start.place, reader.logs.began);
    if (present !== start.place.offsets) {
      if (skips) return start.place;
      throw cursorExpired(cursorOf({ offsets: present, since }), "ANOTHER_LOG");
    }
    await untilReached(ring, present, until, signal);
    if (ring.numberFor(present) !== undefined) return { offsets: present, since };
  }
  const offsets =
    start.at === "cursor" ? start.place.offsets : await search(options, question, ring.end, now, signal);
  const floor = await options.store.floor();
  const oldest = furthest(offsets, floor.offsets);
  // `last` only promises events that still exist, so retention is not an error.
  if (start.at === "last") return { offsets: oldest, since };
  const isExpired =
    !hasReached(offsets, floor.offsets) ||
    (start.at === "time" && floor.receiveTime !== undefined && start.time <= floor.receiveTime);
  if (isExpired && !skips) throw cursorExpired(cursorOf({ offsets: oldest, since }), "RETENTION");
  return { offsets, since };
}

/**
 * Waits until the database reaches the cursor, which may come from a server that is further ahead. Fails after the
 * deadline, because a cursor beyond the log's end would silently hide new events.
 */
async function untilReached(
  ring: TailReader["ring"],
  offsets: LogOffsets,
  until: number,
  signal: AbortSignal,
): Promise<void> {
  for (;;) {
    const end = ring.end ?? new Map<number, bigint>();
    const ahead = [...offsets].find(([partition, offset]) => offset > (end.get(partition) ?? 0n));
    if (ahead === undefined) return;
    const left = until - performance.now();
    if (left <= 0) throw cursorAhead(...ahead, end.get(ahead[0]) ?? 0n);
    await ring.wait(left, signal);
    signal.throwIfAborted();
  }
}

async function search(
  { database, topic, turns, reads }: TailStartOptions,
  { filter, start }: TailQuestion,
  to: LogOffsets,
  now: number,
  signal: AbortSignal,
): Promise<LogOffsets> {
  using turn = await turns.acquire(signal);
  if (turn === undefined) throw tailCapacityReached(reads, "WEIR_TAIL_READS");
  if (start.at === "time")
    return placesSince(database, topic, { time: start.time, skew: SKEW_MS, to }, signal);
  if (start.at !== "last") return to;
  return placesOfNewest(
    database,
    topic,
    { filter, now, count: start.count, to, lookBack: LOOK_BACK },
    signal,
  );
}
