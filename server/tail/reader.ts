import { MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { type LogProgress } from "#core/store/log.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type Progress } from "#postgres/log/progress.ts";
import { type StoredVersion } from "#postgres/consumers/stored-version.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { watchBacklog } from "./backlog.ts";
import { hasReached, type LogHistory } from "./offsets.ts";
import { createRing, type Ring } from "./ring.ts";
import { createChunk } from "./chunk.ts";
import { type LiveLog } from "./stored.ts";

/**
 * Reads new events into the ring. All tails in a process share one reader. A chunk is valid only while `logs.since` and
 * `version.id` are what they were before it was read, so the ring is emptied when either changes.
 */
export interface TailReader {
  readonly ring: Ring;
  /** The history of the log whose events are in the ring. */
  readonly logs: LogHistory;
  /** The number of open tails. */
  readonly tails: number;
  /** The version of the events in the ring. */
  readonly version: StoredVersion;
  /** Whether accepted events have been waiting to be stored for more than a few seconds. A change wakes the ring's waiters. */
  readonly isStoringBehind: boolean;
  /** Brings `version` up to date with every change before this call. While there are tails, this also happens by itself. Never rejects. */
  checkVersion(): Promise<void>;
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
  /** Must read from the same database as the store. */
  readonly readVersion: () => Promise<StoredVersion>;
  /** Reads the offset ranges of the topic in the event log. */
  readonly readRanges: Parameters<typeof watchBacklog>[0];
  /** The ring's capacity in bytes. */
  readonly ringBytes: number;
  readonly telemetry: Pick<Telemetry, "count">;
  readonly log: Logger;
}

/** The approximate size limit of one read. */
const READ_BYTES = 4 * 1024 * 1024;
const UNKNOWN: StoredVersion = { id: "", generation: 1, skipped: [] };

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
  let version = UNKNOWN;
  let isStoringBehind = false;
  let checking: Promise<void> = Promise.resolve();
  let nextCheck: Promise<void> | undefined;

  async function check(): Promise<void> {
    nextCheck = undefined;
    // While the database is unavailable, nothing changes either.
    const found = await options.readVersion().catch(() => version);
    if (found.id === version.id) return;
    version = found;
    if (ring.end !== undefined) ring.begin(ring.end);
  }

  // A check that is under way may have missed the latest change, so callers share the one after it.
  const checkVersion = (): Promise<void> => (nextCheck ??= checking = checking.then(check));

  function onBacklog(isBehind: boolean): void {
    if (isBehind !== isStoringBehind) ring.wake();
    isStoringBehind = isBehind;
  }

  function start(): Disposable {
    const stack = new DisposableStack();
    stack.use(progress.follow(onProgress));
    stack.use(setInterval(() => void checkVersion(), MAX_STALE_MS).unref());
    const { signal } = stack.adopt(new AbortController(), (watching) => watching.abort());
    void watchBacklog(options.readRanges, () => target, onBacklog, signal);
    return stack;
  }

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
        const [from, to, { since, generation = 1 }] = [ring.end, target, logs];
        // Tails must know of a skipped range before they pass it, to notice if it is stored later.
        if (generation !== version.generation) await checkVersion();
        const readAt = version;
        const query = { visibility: ALL_EVENTS, from, to, since, bytes: READ_BYTES };
        const chunk = await store.readLog(topic, query);
        telemetry.count("weir.tail.reads", { by: "reader" });
        if (isFailing) log.info("Reading new events for tails has recovered");
        isFailing = false;
        // The replica is behind the one that reported the target. The next progress update tries again.
        if (hasReached(from, chunk.next)) break;
        // Discard the result if the ring was cleared or reset during the read.
        if (following !== subscription || ring.end !== from) continue;
        ring.push(createChunk(from, chunk));
        // Reading an outdated chunk again might never end, because each batch after a rewind is a new version.
        if (version !== readAt) ring.begin(chunk.next);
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
    get version() {
      return version;
    },
    get isStoringBehind() {
      return isStoringBehind;
    },
    checkVersion,
    get tails() {
      return tails;
    },
    follow() {
      let isFollowing = true;
      tails += 1;
      following ??= start();
      return {
        [Symbol.dispose]() {
          if (!isFollowing) return;
          isFollowing = false;
          tails -= 1;
          if (tails > 0) return;
          following?.[Symbol.dispose]();
          following = undefined;
          version = UNKNOWN;
          isStoringBehind = false;
          target = new Map();
          ring.clear();
        },
      };
    },
  };
}
