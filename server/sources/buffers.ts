/** Keeps the body of a request that is not verified yet. */
export interface BodyBuffer {
  add(chunk: Uint8Array): void;
  /** How many bytes were added, whether or not they were kept. */
  readonly size: number;
  /** False if the body is too large, or had to make room for others. */
  readonly isWhole: boolean;
  /** The body, or unless it is whole, its first bytes. */
  bytes(): Uint8Array;
  /** Stops counting the body against the limits. */
  release(): void;
}

/** The limits on buffered bodies, in bytes. */
export interface BufferLimits {
  readonly body: number;
  readonly source: number;
  readonly total: number;
}

/** Enough to find the id near the start of a body. */
const HEAD_BYTES = 1_024;
/** About what a chunk takes besides its bytes. It counts, because a sender can make each chunk a single byte. */
const CHUNK_OVERHEAD = 256;

interface Pool {
  readonly limit: number;
  bytes: number;
  /** For each buffer, oldest first, the function that drops its body. */
  readonly drops: Set<() => void>;
}

/**
 * Returns a function that opens a buffer for a request to a source. When a limit is reached, the oldest bodies are
 * dropped. If the newest were, anyone could block a source by leaving a few requests unfinished.
 */
export function createBuffers(limits: BufferLimits): (source: string) => BodyBuffer {
  const all: Pool = { limit: limits.total, bytes: 0, drops: new Set() };
  const bySource = new Map<string, Pool>();

  return (source) => {
    const own = bySource.getOrInsertComputed(source, () => ({
      limit: limits.source,
      bytes: 0,
      drops: new Set(),
    }));
    const pools = [own, all];
    let chunks: Uint8Array[] = [];
    let [size, reserved, isWhole] = [0, 0, true];

    function release(): void {
      for (const pool of pools) if (pool.drops.delete(drop)) pool.bytes -= reserved;
    }
    function drop(): void {
      release();
      chunks = [Buffer.concat(chunks, Math.min(size, HEAD_BYTES))];
      isWhole = false;
    }

    return {
      add(chunk) {
        size += chunk.byteLength;
        if (!isWhole) return;
        chunks.push(chunk);
        if (size > limits.body) return drop();
        const added = chunk.byteLength + CHUNK_OVERHEAD;
        reserved += added;
        for (const pool of pools) {
          pool.bytes += added;
          pool.drops.add(drop);
        }
        for (const pool of pools) while (pool.bytes > pool.limit) pool.drops.values().next().value!();
      },
      get size() {
        return size;
      },
      get isWhole() {
        return isWhole;
      },
      bytes: () => (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)),
      release,
    };
  };
}
