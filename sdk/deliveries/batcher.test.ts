import { expect, test } from "vitest";
import { createBatcher } from "./batcher.ts";

test("sends items that are added together in batches of the maximum size", async () => {
  const batches: number[][] = [];
  const add = createBatcher(2, (items: number[]) => Promise.resolve(batches.push(items)));
  await Promise.all([1, 2, 3].map(add));
  await add(4);
  expect(batches).toEqual([[1, 2], [3], [4]]);
});

test("collects items while a call runs, and fails only the items of a failed call", async () => {
  const calls: { items: number[]; resolve: (value: void) => void; reject: (error: Error) => void }[] = [];
  const add = createBatcher(
    10,
    (items: number[]) => new Promise<void>((resolve, reject) => calls.push({ items, resolve, reject })),
  );
  const first = add(1);
  await expect.poll(() => calls).toHaveLength(1);
  const later = [add(2), add(3)];
  calls[0]!.reject(new Error("down"));
  await expect(first).rejects.toThrow("down");
  await expect.poll(() => calls[1]?.items).toEqual([2, 3]);
  calls[1]!.resolve();
  await Promise.all(later);
});
