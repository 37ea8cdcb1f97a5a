import { type LogOffsets, type TailPosition } from "#core/tail/cursor.ts";
import { type StoredLog, type LogFloors } from "#core/store/log.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type Share, type SharedSemaphore } from "../tenants/shares.ts";
import { timeRead, type WorkMeter } from "../tenants/work.ts";
import { furthest, hasReached } from "./offsets.ts";
import { createChunk, type Chunk } from "./chunk.ts";
import { floorFor, type TailedEvents } from "./floor.ts";
import { type TailReader } from "./reader.ts";
import { readStored, type StoredTopic } from "./stored.ts";

/** Dependencies of {@link createCatchUp}. */
export interface CatchUpOptions extends StoredTopic {
  readonly reader: Pick<TailReader, "version">;
  /** Limits concurrent reads. */
  readonly semaphore: SharedSemaphore;
  readonly telemetry: Pick<Telemetry, "count">;
}

/** The result of a catch-up read. */
export type CatchUpRead =
  | { readonly outcome: "chunk"; readonly chunk: Chunk }
  /** Retention has removed some of the requested events. Nothing is missing from `oldest` onwards. */
  | { readonly outcome: "expired"; readonly oldest: LogOffsets }
  /** The replica does not have the next events yet, or a failover lost them and they are not stored again. Try again later. */
  | { readonly outcome: "pending" }
  /** No permit was available. Try again. */
  | { readonly outcome: "busy" };

/** Reads from the database for tails that are behind the ring. */
export interface CatchUp {
  /**
   * Reads the next chunk from `from` towards `to`. The chunk is cached for this tail, so that the tail can continue in
   * it without holding it or reading it again. What retention removes below the tail's `promisedFrom` does not count as expired,
   * and nor does what the short retention removes beside the tail's `events`.
   */
  read(
    tail: {
      readonly share: Share;
      readonly work?: WorkMeter | undefined;
      readonly promisedFrom?: LogOffsets | undefined;
    },
    events: TailedEvents,
    from: LogOffsets,
    to: TailPosition,
    signal: AbortSignal,
  ): Promise<CatchUpRead>;
  /** How far retention has advanced. May be a few seconds stale. */
  floor(): Promise<LogFloors>;
}

/** The approximate size limit of one read. */
const READ_BYTES = 1024 * 1024;
/** The limit when the chunk cannot be cached: about one message, so that little is read twice. */
const MESSAGE_BYTES = 128 * 1024;
/** How many chunks are cached across all tails, and how long one must be unused before another tail may evict it. */
const MAX_CACHED = 16;
const EVICT_AFTER_MS = 1_000;
/** How long `floor` is cached. Many tails reconnect at once after a server outage. */
const FLOOR_MS = 5_000;

/** Creates the catch-up reader, which limits both concurrent reads and the memory cached for all tails. */
export function createCatchUp(options: CatchUpOptions): CatchUp {
  const { store, topic, semaphore, telemetry } = options;
  /** Least recently used first. */
  const cache = new Map<
    object,
    { readonly chunk: Chunk; readonly usedAt: number; readonly version: string }
  >();

  /** Evicts the least recently used chunk if necessary and allowed. Returns whether there is room for another. */
  function makeRoom(): boolean {
    if (cache.size < MAX_CACHED) return true;
    const [oldest] = cache;
    if (oldest === undefined || performance.now() - oldest[1].usedAt < EVICT_AFTER_MS) return false;
    return cache.delete(oldest[0]);
  }

  let floor: { readonly at: number; readonly known: Promise<LogFloors> } | undefined;

  return {
    floor() {
      const now = performance.now();
      if (floor === undefined || now - floor.at > FLOOR_MS) {
        const known = store.logFloor(topic);
        floor = { at: now, known };
        known.catch(() => (floor = undefined));
      }
      return floor.known;
    },
    async read(tail, events, from, to, signal) {
      // After a failover or a restore, the same offsets can have other events.
      const version = `${options.reader.version.id} ${to.since}`;
      for (const [key, entry] of cache) if (entry.version !== version) cache.delete(key);
      const known = cache.get(tail)?.chunk;
      cache.delete(tail);
      if (known !== undefined && hasReached(from, known.start) && !hasReached(from, known.end)) {
        cache.set(tail, { chunk: known, usedAt: performance.now(), version });
        return { outcome: "chunk", chunk: known };
      }
      // A tail that is opening goes first, because it fails without a permit, whereas this one tries again.
      using permit = await semaphore.permitsOf(tail.share).acquire(signal, "later");
      if (permit === undefined) return { outcome: "busy" };
      using _ = tail.work && timeRead(tail.work);
      const readChunk = async (log: StoredLog, stored: LogOffsets): Promise<CatchUpRead> => {
        if (hasReached(from, stored) && !hasReached(from, to.offsets)) return { outcome: "pending" };
        const canCache = makeRoom();
        const read = await log.readLog(
          topic,
          { visibility: ALL_EVENTS, from, to: stored, bytes: canCache ? READ_BYTES : MESSAGE_BYTES },
          signal,
        );
        telemetry.count("weir.tail.reads", { by: "catch_up" });
        // Check after the read, to detect anything that retention removed before it.
        const { offsets: first } = floorFor(await log.logFloor(topic, signal), events);
        const promised = furthest(from, tail.promisedFrom ?? from);
        if (!hasReached(promised, first)) return { outcome: "expired", oldest: furthest(from, first) };
        const chunk = createChunk(from, read);
        if (canCache && chunk.events.length > 0)
          cache.set(tail, { chunk, usedAt: performance.now(), version });
        return { outcome: "chunk", chunk };
      };
      return await readStored(options, to, readChunk, signal);
    },
  };
}
