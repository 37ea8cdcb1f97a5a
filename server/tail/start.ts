import { type LogOffsets, type TailPosition } from "#core/tail/cursor.ts";
import { type SharedSemaphore } from "../tenants/shares.ts";
import { timeRead, type WorkMeter } from "../tenants/work.ts";
import { type CursorOf } from "./cursors.ts";
import { type ReadSource } from "../health/schema-watch.ts";
import { furthest, hasReached, validOffsets } from "./offsets.ts";
import { type TailReader } from "./reader.ts";
import { type Ahead, cursorAhead, cursorExpired, progressUnknown, tailCapacityReached } from "./errors.ts";
import { floorFor } from "./floor.ts";
import { type TailQuery } from "./request.ts";
import { type CatchUp } from "./catch-up.ts";
import { readStored, type StoredTopic } from "./stored.ts";

/** Dependencies of {@link findStart}. */
export interface TailStartOptions extends StoredTopic {
  readonly schema: ReadSource;
  readonly reader: Pick<TailReader, "ring" | "logs">;
  readonly catchUp: CatchUp;
  /** Limits database reads by tails to `reads` at once. */
  readonly semaphore: SharedSemaphore;
  readonly reads: number;
  readonly cursorOf: CursorOf;
  readonly work: WorkMeter;
}

/** Where a tail starts in one log. */
export interface Start extends TailPosition {
  /** For `last`: how many of the events asked for the log lacks, if all of it was searched. */
  readonly lacking?: number;
}

/** How long to wait for the consumer group's progress to be known and to reach the cursor. */
const PROGRESS_WAIT_MS = 3_000;
/** How many records per partition `last` searches. */
const LOOK_BACK = 100_000n;

/**
 * Resolves the position at which a tail starts in one log.
 *
 * @throws ConnectError as documented for TailEvents, or a database error.
 */
export async function findStart(
  options: TailStartOptions,
  query: TailQuery,
  signal: AbortSignal,
): Promise<Start> {
  const { start, skips } = query;
  const { reader, cursorOf } = options;
  const { ring } = reader;
  const now = Date.now();
  const deadline = performance.now() + PROGRESS_WAIT_MS;
  while (ring.end === undefined) {
    const left = deadline - performance.now();
    if (left <= 0) throw progressUnknown(options.schema);
    await ring.wait(left, signal);
    signal.throwIfAborted();
  }
  const ahead =
    start.at === "cursor" ? await untilReached(reader, start.position, deadline, signal) : undefined;
  const { since } = reader.logs;
  if (start.at === "latest") return { offsets: ring.end, since };
  if (start.at === "cursor") {
    // With ON_LAG_SKIP, the stream itself reports the gap.
    const valid = validOffsets(start.position, reader.logs);
    if (valid !== start.position.offsets) {
      if (skips) return start.position;
      throw cursorExpired(cursorOf({ offsets: valid, since }), "ANOTHER_LOG");
    }
    if (ahead !== undefined) throw cursorAhead(query.viewer.isOperator ? ahead : undefined);
    if (ring.numberFor(valid) !== undefined) return { offsets: valid, since };
  }
  const { offsets, lacking = 0 } =
    start.at === "cursor"
      ? { offsets: start.position.offsets }
      : await search(options, query, ring.end, now, signal);
  if (start.at === "last") return { offsets, since, lacking };
  const floor = floorFor(await options.catchUp.floor(), {
    filter: query.filter,
    visibility: query.viewer.visibility,
  });
  const oldest = furthest(offsets, floor.offsets);
  if (start.at === "moved" && start.expiredCursor !== undefined) return { offsets: oldest, since };
  const isExpired =
    !hasReached(offsets, floor.offsets) ||
    (start.at === "time" && floor.receiveTime !== undefined && start.time <= floor.receiveTime);
  if (isExpired && !skips) throw cursorExpired(cursorOf({ offsets: oldest, since }), "RETENTION");
  return { offsets, since };
}

/**
 * Waits until the database reaches the cursor, which may come from a server that is further ahead. After the deadline
 * it returns where the cursor is still ahead: a cursor beyond the log's end would silently hide new events.
 */
async function untilReached(
  reader: TailStartOptions["reader"],
  position: TailPosition,
  deadline: number,
  signal: AbortSignal,
): Promise<Ahead | undefined> {
  const { ring } = reader;
  // The database will never reach a cursor that has expired.
  while (validOffsets(position, reader.logs) === position.offsets) {
    const end = ring.end ?? new Map<number, bigint>();
    const ahead = [...position.offsets].find(([partition, offset]) => offset > (end.get(partition) ?? 0n));
    if (ahead === undefined) return undefined;
    const left = deadline - performance.now();
    if (left <= 0) return { partition: ahead[0], offset: ahead[1], end: end.get(ahead[0]) ?? 0n };
    await ring.wait(left, signal);
    signal.throwIfAborted();
  }
  return undefined;
}

async function search(
  options: TailStartOptions,
  { filter, start, viewer: { share, visibility } }: TailQuery,
  end: LogOffsets,
  now: number,
  signal: AbortSignal,
): Promise<Omit<Start, "since">> {
  if (start.at !== "time" && start.at !== "last") return { offsets: new Map() };
  const { topic, semaphore, reads, work } = options;
  using permit = await semaphore.permitsOf(share).acquire(signal);
  if (permit === undefined) throw tailCapacityReached(reads, share, "WEIR_TAIL_READS");
  using _ = timeRead(work);
  return await readStored(
    options,
    { offsets: end, since: options.reader.logs.since },
    async (log, to) => {
      if (start.at === "time")
        return { offsets: await log.offsetsSince(topic, { time: start.time, to }, signal) };
      const { offsets, count } = await log.offsetsOfNewest(
        topic,
        { filter, visibility, now, count: start.count, to, lookBack: LOOK_BACK },
        signal,
      );
      const isWhole = [...to.values()].every((offset) => offset <= LOOK_BACK);
      return { offsets, lacking: isWhole ? start.count - count : 0 };
    },
    signal,
  );
}
