import { free } from "./memory.ts";

/** A computation that yields about once a millisecond, so that its caller can let other work run. */
export type Steps<Result = void> = Generator<void, Result, void>;

/** How many items a step takes, if each needs at most a few comparisons or lookups. */
export const ITEMS_PER_STEP = 2_048;

/**
 * Returns the first `limit` of the indexes below `length`, in the order of `compare`.
 *
 * It is a merge sort, because the built-in sort cannot pause. It merges neighbouring runs of 1, 2, 4 … indexes, and keeps
 * only the first `limit` of each run. With a limit of 2, the runs 7 | 3 | 9 | 5 become 3 7 | 5 9, and then 3 5.
 */
export function* sortIndexes(
  length: number,
  compare: (a: number, b: number) => number,
  limit: number = length,
): Steps<Int32Array<ArrayBuffer>> {
  let runs = new Int32Array(length);
  let merged = new Int32Array(length);
  for (let index = 0; index < length; index += 1) runs[index] = index;
  let itemsInStep = 0;
  for (let width = 1; width < length; width *= 2) {
    for (let start = 0; start < length; start += 2 * width) {
      const leftEnd = Math.min(start + width, length);
      const rightEnd = Math.min(leftEnd + width, length);
      const end = Math.min(start + limit, rightEnd);
      let left = start;
      let right = leftEnd;
      for (let at = start; at < end; at += 1) {
        const takesLeft = right === rightEnd || (left < leftEnd && compare(runs[left]!, runs[right]!) <= 0);
        if (takesLeft) {
          merged[at] = runs[left]!;
          left += 1;
        } else {
          merged[at] = runs[right]!;
          right += 1;
        }
        itemsInStep += 1;
        if (itemsInStep < ITEMS_PER_STEP) continue;
        itemsInStep = 0;
        yield;
      }
    }
    [runs, merged] = [merged, runs];
  }
  free(merged);
  return runs.subarray(0, limit);
}
