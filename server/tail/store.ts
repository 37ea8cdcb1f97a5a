import { type LogOffsets } from "#core/tail/cursor.ts";
import { type LogFloor, logFloor } from "#postgres/log/floor.ts";
import { readLog } from "#postgres/log/reader.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type Semaphore } from "../semaphore.ts";
import { furthest, hasReached } from "./offsets.ts";
import { createStretch, type Stretch } from "./chunk.ts";

/** What reading the store for tails that are behind needs. */
export interface TailStoreOptions {
  readonly database: Database;
  readonly topic: string;
  /** How many may read at once. */
  readonly turns: Semaphore;
  readonly telemetry: Pick<Telemetry, "count">;
}

/** What a tail that is behind gets. */
export type Found =
  | { readonly outcome: "stretch"; readonly stretch: Stretch }
  /** Retention has removed events from there on: `oldest` is the first place of which that is not so, from there on. */
  | { readonly outcome: "expired"; readonly oldest: LogOffsets }
  /** Others read, as many as may. Ask again. */
  | { readonly outcome: "busy" };

/** Reads the store for tails that the ring does not reach. */
export interface TailStore {
  /**
   * The stretch from a place on, towards another. It is kept for its tail for a while, so that a tail may hold no stretch itself
   * and yet need not read it again to go on with it.
   */
  read(tail: object, from: LogOffsets, to: LogOffsets, signal: AbortSignal): Promise<Found>;
  /** How far retention has come, as it was known a few seconds ago at least. */
  floor(): Promise<LogFloor>;
}

/** About what one statement brings at most. */
const READ_BYTES = 1024 * 1024;
/** The same for a tail whose stretch is not kept: about what it sends in one message, so that nothing is read twice. */
const MESSAGE_BYTES = 128 * 1024;
/** How many stretches are kept, of all tails, and for how long another tail lets one be that is not asked for, in milliseconds. */
const MOST_KEPT = 16;
const KEPT_MS = 1_000;
/** How old an answer of `floor` may be, in milliseconds: many begin at once after a server was away. */
const FLOOR_MS = 5_000;

/** The store, as tails read it: bounded in how many do at once, and in what is held for all of them. */
export function createTailStore({ database, topic, turns, telemetry }: TailStoreOptions): TailStore {
  /** Those asked for last at the end. */
  const kept = new Map<object, { readonly stretch: Stretch; readonly askedAt: number }>();

  /** Whether there is room for the stretch of another tail, once the one that nobody has asked for longest has gone. */
  function makeRoom(): boolean {
    if (kept.size < MOST_KEPT) return true;
    const [oldest] = kept;
    if (oldest === undefined || performance.now() - oldest[1].askedAt < KEPT_MS) return false;
    return kept.delete(oldest[0]);
  }

  let floor: { readonly at: number; readonly known: Promise<LogFloor> } | undefined;

  return {
    floor() {
      const now = performance.now();
      if (floor === undefined || now - floor.at > FLOOR_MS) {
        const known = logFloor(database, topic);
        floor = { at: now, known };
        known.catch(() => (floor = undefined));
      }
      return floor.known;
    },
    async read(tail, from, to, signal) {
      const known = kept.get(tail)?.stretch;
      kept.delete(tail);
      if (known !== undefined && hasReached(from, known.start) && !hasReached(from, known.end)) {
        kept.set(tail, { stretch: known, askedAt: performance.now() });
        return { outcome: "stretch", stretch: known };
      }
      using turn = await turns.acquire(signal);
      if (turn === undefined) return { outcome: "busy" };
      const isKept = makeRoom();
      const read = await readLog(
        database,
        topic,
        { from, to, bytes: isKept ? READ_BYTES : MESSAGE_BYTES },
        signal,
      );
      telemetry.count("weir.tail.reads", { by: "catch_up" });
      // Afterwards: what retention took away before the rows were read is seen here.
      const { offsets: first } = await logFloor(database, topic, signal);
      if (!hasReached(from, first)) return { outcome: "expired", oldest: furthest(from, first) };
      const stretch = createStretch(from, read);
      if (isKept && stretch.events.length > 0) kept.set(tail, { stretch, askedAt: performance.now() });
      return { outcome: "stretch", stretch };
    },
  };
}
