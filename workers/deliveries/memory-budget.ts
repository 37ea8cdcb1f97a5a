/**
 * Counts the deliveries that wait in a worker's memory: to be sent, or for their outcome to be recorded. Nothing more is
 * read while it is full, so a worker sends only as fast as it can record. Requests in flight do not count, or hanging
 * endpoints would fill it.
 */
export interface MemoryBudget {
  readonly hasRoom: boolean;
  add(weight: number): void;
  remove(weight: number): void;
}

const CAPACITY = 5_000;
/** A delivery counts once more for each of these in its payload, so the capacity also limits memory. */
const WEIGHT_BYTES = 16 * 1024;

/** What a delivery with this payload counts. An outcome counts 1. */
export function weightOf(payloadBytes: number): number {
  return 1 + Math.floor(payloadBytes / WEIGHT_BYTES);
}

/** @param onRoom is called whenever it stops being full. */
export function createMemoryBudget(onRoom: () => void): MemoryBudget {
  let used = 0;
  return {
    get hasRoom() {
      return used < CAPACITY;
    },
    add(weight) {
      used += weight;
    },
    remove(weight) {
      used -= weight;
      if (used < CAPACITY && used + weight >= CAPACITY) onRoom();
    },
  };
}
