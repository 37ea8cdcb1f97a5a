import { MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { type LogProgress } from "#core/store/log.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type Progress } from "#postgres/log/progress.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { hasReached, type LogHistory } from "./offsets.ts";
import { createRing, type Ring } from "./ring.ts";
import { createChunk } from "./chunk.ts";
import { type LiveLog } from "./stored.ts";

/** Reads new events into the ring. All tails in a process share one reader. */
export interface TailReader {
  readonly ring: Ring;
  /** The history of the log whose events are in the ring. */
  readonly logs: LogHistory;
  /** The number of open tails. */
  readonly tails: number;
  /** Changes when an erasure has outdated the events that were read before. */
  readonly erasureVersion: string;
  /** Empties the ring if something has been erased. While there are tails, this also happens by itself. Never rejects. */
  checkErasures(): Promise<void>;
  /**
   * Keeps the reader running until the result is disposed. With no followers, it reads nothing and empties the ring.
   */
  follow(): Disposable;
}

/** Dependencies of the reader. */
export interface TailReaderOptions {
  readonly store: LiveLog;
  readonly progress: Pick<Progress, "follow">;
  readonly topic: string;
  /** The progress comes from a read replica, or from several behind a load balancer. */
  readonly hasReplica?: boolean;
  /** Returns a value that changes with every erasure, from the same database as the store reads. */
  readonly readErasureVersion: () => Promise<string>;
  /** The ring's capacity in bytes. */
  readonly ringBytes: number;
  readonly telemetry: Pick<Telemetry, "count">;
  readonly log: Logger;
}

/** The approximate size limit of one read. */
const READ_BYTES = 4 * 1024 * 1024;

/** Reads each new event once, as soon as the checkpoint has passed it, with one read for all partitions. */
export function createTailReader(options: TailReaderOptions): TailReader {
  const { store, progress, topic, telemetry, log } = options;
  const ring = createRing(options.ringBytes);
  let tails = 0;
  let following: Disposable | undefined;
  let target: LogOffsets = new Map();
  let reading: Disposable | undefined;
  let logs: TailReader["logs"] = { began: new Map(), since: 0 };
  let isFailing = false;
  let erasureVersion = "";
  let checking: Promise<void> | undefined;
  let checkTimer: NodeJS.Timeout | undefined;

  async function checkErasures(): Promise<void> {
    // While the database is unavailable, nothing is erased either.
    const version = await options.readErasureVersion().catch(() => erasureVersion);
    if (version === erasureVersion) return;
    erasureVersion = version;
    // A new map, so that a read under way is discarded too.
    if (ring.end !== undefined) ring.begin(new Map(ring.end));
  }

  const checkOnce = (): Promise<void> => (checking ??= checkErasures().finally(() => (checking = undefined)));

  function onProgress({ passed, ...history }: LogProgress): void {
    // This replica has yet to learn what another has reported, and may have events that a failover has lost.
    if (options.hasReplica && ring.end !== undefined && history.since < logs.since) return;
    // After a recreation of the topic or a failover, the offsets in the ring may belong to other events.
    const isReset = ring.end === undefined || history.since !== logs.since;
    logs = history;
    // It moves back after a database failover. Reading up to the old target would skip the rows that were lost.
    target = passed;
    if (isReset) ring.begin(target);
    void read();
  }

  async function read(): Promise<void> {
    if (reading !== undefined && reading === following) return;
    const subscription = (reading = following);
    try {
      while (following === subscription && ring.end !== undefined && !hasReached(ring.end, target)) {
        const from = ring.end;
        const chunk = await store.readLog(topic, {
          visibility: ALL_EVENTS,
          from,
          to: target,
          since: logs.since,
          bytes: READ_BYTES,
        });
        telemetry.count("weir.tail.reads", { by: "reader" });
        if (isFailing) log.info("Reading new events for tails has recovered");
        isFailing = false;
        // The replica is behind the one that reported the target. The next progress update tries again.
        if (hasReached(from, chunk.next)) break;
        // Discard the result if the ring was cleared or reset during the read.
        if (following === subscription && ring.end === from) ring.push(createChunk(from, chunk));
      }
    } catch (error) {
      // Every progress hint retries, dozens of times a second, so log only the first failure.
      if (!isFailing) log.warn("Failed to read new events for tails; retrying", { error });
      isFailing = true;
    } finally {
      if (reading === subscription) reading = undefined;
    }
  }

  return {
    ring,
    get logs() {
      return logs;
    },
    get erasureVersion() {
      return erasureVersion;
    },
    checkErasures: checkOnce,
    get tails() {
      return tails;
    },
    follow() {
      let isFollowing = true;
      tails += 1;
      following ??= progress.follow(onProgress);
      checkTimer ??= setInterval(() => void checkOnce(), MAX_STALE_MS).unref();
      return {
        [Symbol.dispose]() {
          if (!isFollowing) return;
          isFollowing = false;
          tails -= 1;
          if (tails > 0) return;
          following?.[Symbol.dispose]();
          following = undefined;
          clearInterval(checkTimer);
          checkTimer = undefined;
          target = new Map();
          ring.clear();
        },
      };
    },
  };
}
