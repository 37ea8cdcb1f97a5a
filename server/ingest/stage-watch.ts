import { type LogPosition } from "#core/event.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { type Progress } from "#postgres/log/progress.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

/** A record's position in the watched topic. */
export type RecordPosition = Pick<LogPosition, "partition" | "offset">;

/** How long to wait. */
export interface WaitOptions {
  /** In milliseconds. */
  readonly timeoutMs: number;
  /** Aborted when the caller stops waiting. */
  readonly signal: AbortSignal;
}

/** Waits for records to reach a stage. */
export interface StageWatch<R, P extends RecordPosition = RecordPosition> {
  /**
   * Resolves with each record's outcome, by index, once all are known or the wait ends. An outcome is undefined if the
   * stage was not reached in time or too many records are being waited for. Never rejects.
   */
  wait(positions: readonly P[], options: WaitOptions): Promise<readonly (R | undefined)[]>;
  /** The number of records being waited for. */
  readonly waiting: number;
}

/** Options of {@link createStageWatch}. */
export interface StageWatchOptions<R, P extends RecordPosition = RecordPosition> {
  /** The offsets that the stage has processed. */
  readonly progress: Pick<Progress, "follow">;
  /**
   * Looks up the outcomes of records that the stage has processed; undefined for one that it skipped. Called once for
   * all newly processed records, and again later if it rejects.
   */
  readonly lookUp: (positions: readonly P[]) => Promise<readonly (R | undefined)[]>;
  /** The most records that can be waited for at once. */
  readonly capacity: number;
  readonly telemetry: Pick<Telemetry, "record">;
  /** Aborted to end all waits with the results known so far. */
  readonly stopping: AbortSignal;
}

type Waiter<R, P> = P & { readonly resolve: (reached: R | undefined) => void };

/** The most records in one lookup. */
const MAX_LOOKUP_SIZE = 1_000;

/**
 * Watches a stage that processes each partition in order. It follows the stage's offsets, so no record needs its own
 * query.
 */
export function createStageWatch<R, P extends RecordPosition = RecordPosition>({
  progress,
  lookUp,
  capacity,
  telemetry,
  stopping,
}: StageWatchOptions<R, P>): StageWatch<R, P> {
  const waiting = new Set<Waiter<R, P>>();
  let following: Disposable | undefined;
  let isLookingUp = false;
  const ends = new Set<() => void>();
  stopping.addEventListener("abort", () => ends.forEach((end) => end()));

  function onProgress(passed: LogOffsets): void {
    if (isLookingUp) return;
    const ready: Waiter<R, P>[] = [];
    for (const waiter of waiting) {
      if (waiter.offset < (passed.get(waiter.partition) ?? 0n)) ready.push(waiter);
      if (ready.length === MAX_LOOKUP_SIZE) break;
    }
    if (ready.length > 0) void resolveAll(ready, passed);
  }

  async function resolveAll(ready: readonly Waiter<R, P>[], passed: LogOffsets): Promise<void> {
    isLookingUp = true;
    try {
      const reached = await lookUp(ready);
      ready.forEach((waiter, index) => waiter.resolve(reached[index]));
    } catch {
      // The database is unavailable. The next progress update retries these records.
      return;
    } finally {
      isLookingUp = false;
    }
    // Handles records beyond MAX_LOOKUP_SIZE and those added during the lookup.
    onProgress(passed);
  }

  return {
    get waiting() {
      return waiting.size;
    },
    wait(positions, { timeoutMs, signal }) {
      const { promise, resolve } = Promise.withResolvers<readonly (R | undefined)[]>();
      const reached: (R | undefined)[] = positions.map(() => undefined);
      const began = performance.now();
      const measure = (outcome: "reached" | "not_reached" | "capacity", records: number): void => {
        const seconds = (performance.now() - began) / 1_000;
        for (let count = 0; count < records; count += 1)
          telemetry.record("weir.ingest.wait.duration", { outcome }, seconds);
      };
      if (stopping.aborted || signal.aborted || positions.length === 0) return Promise.resolve(reached);
      if (waiting.size + positions.length > capacity) {
        measure("capacity", positions.length);
        return Promise.resolve(reached);
      }
      const mine = new Set<Waiter<R, P>>();
      const end = (): void => {
        clearTimeout(timer);
        signal.removeEventListener("abort", end);
        ends.delete(end);
        measure("not_reached", mine.size);
        for (const waiter of mine) waiting.delete(waiter);
        if (waiting.size === 0) {
          following?.[Symbol.dispose]();
          following = undefined;
        }
        resolve(reached);
      };
      positions.forEach((position, index) => {
        const waiter: Waiter<R, P> = {
          ...position,
          resolve(found) {
            if (!mine.delete(waiter)) return;
            waiting.delete(waiter);
            reached[index] = found;
            measure(found === undefined ? "not_reached" : "reached", 1);
            if (mine.size === 0) end();
          },
        };
        mine.add(waiter);
        waiting.add(waiter);
      });
      const timer = setTimeout(end, timeoutMs);
      signal.addEventListener("abort", end, { once: true });
      ends.add(end);
      following ??= progress.follow(({ passed }) => onProgress(passed));
      return promise;
    },
  };
}
