import { expect, it, vi } from "vitest";

import { createSlotPool, type SlotPool, slotsFor } from "./slots.ts";

function takeAll(pool: SlotPool, onFree = () => {}): number {
  let held = 0;
  for (; pool.isAvailable(held, onFree); held += 1) pool.acquire(1);
  return held;
}

it("lets each webhook take at most what it leaves free, apart from its reserved slots", () => {
  const pool = createSlotPool(64, 4);
  expect(Array.from({ length: 6 }, () => takeAll(pool))).toEqual([32, 16, 8, 4, 4, 4]);
});

it("wakes a waiting webhook once when slots are released", () => {
  const pool = createSlotPool(2, 0);
  const onFree = vi.fn<() => void>();
  takeAll(pool, onFree);
  pool.release(1);
  pool.release(0);
  expect(onFree).toHaveBeenCalledOnce();
});

it("counts a large payload as several requests", () => {
  expect([0, 600, 1024 * 1024].map(slotsFor)).toEqual([1, 1, 4]);
});
