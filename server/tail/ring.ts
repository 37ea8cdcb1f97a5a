import { type LogOffsets } from "#core/tail/cursor.ts";
import { hasReached } from "./offsets.ts";
import { type Chunk } from "./chunk.ts";

/** A size-limited buffer of the newest chunks of the log. Chunks are contiguous and numbered in sequence. */
export interface Ring {
  /** The end of the newest chunk, or undefined until the log's end is known. */
  readonly end: LogOffsets | undefined;
  /** The number that the next chunk will get. */
  readonly next: number;
  /** The estimated size of all chunks in bytes. */
  readonly bytes: number;
  /** Resets the ring to be empty at the given offsets. */
  begin(offsets: LogOffsets): void;
  /** Appends a chunk that starts at `end`, evicts the oldest chunks if over capacity, and wakes all waiters. */
  push(chunk: Chunk): void;
  /** Drops all chunks and forgets the end. */
  clear(): void;
  /** Returns undefined if the chunk was evicted or does not exist yet. */
  get(number: number): Chunk | undefined;
  /**
   * The number of the chunk from which a tail at these offsets can continue without missing anything. That chunk and
   * later ones may include events that the tail has already seen. Returns undefined if the chunk was evicted.
   */
  numberFor(offsets: LogOffsets): number | undefined;
  /** Ends every wait. */
  wake(): void;
  /** Resolves when the ring changes, after `ms` milliseconds, or when the signal is aborted. */
  wait(ms: number, signal: AbortSignal): Promise<void>;
}

/** @param capacity in bytes. The newest chunk is kept even if it is larger. */
export function createRing(capacity: number): Ring {
  let chunks: Chunk[] = [];
  let first = 0;
  let bytes = 0;
  let end: LogOffsets | undefined;
  const waiting = new Set<() => void>();
  const wake = (): void => {
    waiting.forEach((each) => each());
  };
  const clear = (): void => {
    first += chunks.length;
    chunks = [];
    bytes = 0;
    end = undefined;
  };

  return {
    get end() {
      return end;
    },
    get next() {
      return first + chunks.length;
    },
    get bytes() {
      return bytes;
    },
    begin(offsets) {
      clear();
      end = offsets;
      wake();
    },
    push(chunk) {
      chunks.push(chunk);
      bytes += chunk.bytes;
      end = chunk.end;
      let excess = 0;
      for (; bytes > capacity && excess < chunks.length - 1; excess += 1) bytes -= chunks[excess]!.bytes;
      chunks.splice(0, excess);
      first += excess;
      wake();
    },
    clear,
    wake,
    get: (number) => chunks[number - first],
    numberFor(offsets) {
      if (end === undefined) return undefined;
      if (hasReached(offsets, end)) return first + chunks.length;
      const index = chunks.findLastIndex(({ start }) => hasReached(offsets, start));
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
