import { type LogOffsets } from "#core/tail/cursor.ts";
import { hasReached } from "./offsets.ts";
import { type Stretch } from "./chunk.ts";

/** A size-limited buffer of the newest chunks of the log. Chunks are contiguous and numbered in sequence. */
export interface Ring {
  /** The end of the newest chunk, or undefined until the log's end is known. */
  readonly end: LogOffsets | undefined;
  /** The number that the next chunk will get. */
  readonly next: number;
  /** The estimated size of all chunks in bytes. */
  readonly weight: number;
  /** Resets the ring to be empty at the given offsets. */
  begin(place: LogOffsets): void;
  /** Appends a chunk that starts at `end`, evicts the oldest chunks if over capacity, and wakes all waiters. */
  push(stretch: Stretch): void;
  /** Drops all chunks and forgets the end. */
  clear(): void;
  /** Returns undefined if the chunk was evicted or does not exist yet. */
  get(number: number): Stretch | undefined;
  /**
   * The number of the chunk from which a tail at these offsets can continue without missing anything. That chunk and
   * later ones may include events that the tail has already seen. Returns undefined if the chunk was evicted.
   */
  numberFor(place: LogOffsets): number | undefined;
  /** Resolves when the ring changes, after `ms` milliseconds, or when the signal is aborted. */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

/** @param capacity in bytes. The newest chunk is kept even if it is larger. */
export function createRing(capacity: number): Ring {
  let stretches: Stretch[] = [];
  let first = 0;
  let weight = 0;
  let end: LogOffsets | undefined;
  const waiting = new Set<() => void>();
  const wake = (): void => {
    waiting.forEach((each) => each());
  };
  const clear = (): void => {
    first += stretches.length;
    stretches = [];
    weight = 0;
    end = undefined;
  };

  return {
    get end() {
      return end;
    },
    get next() {
      return first + stretches.length;
    },
    get weight() {
      return weight;
    },
    begin(place) {
      clear();
      end = place;
      wake();
    },
    push(stretch) {
      stretches.push(stretch);
      weight += stretch.weight;
      end = stretch.end;
      let excess = 0;
      for (; weight > capacity && excess < stretches.length - 1; excess += 1)
        weight -= stretches[excess]!.weight;
      stretches.splice(0, excess);
      first += excess;
      wake();
    },
    clear,
    get: (number) => stretches[number - first],
    numberFor(place) {
      if (end === undefined) return undefined;
      if (hasReached(place, end)) return first + stretches.length;
      const index = stretches.findLastIndex(({ start }) => hasReached(place, start));
      return index < 0 ? undefined : first + index;
    },
    wait(ms, signal) {
      return new Promise((resolve) => {
        const done = (): void => {
          waiting.delete(done);
          clearTimeout(timer);
          signal.removeEventListener("abort", done);
          resolve();
        };
        const timer = setTimeout(done, ms);
        signal.addEventListener("abort", done, { once: true });
        waiting.add(done);
        if (signal.aborted) done();
      });
    },
  };
}
