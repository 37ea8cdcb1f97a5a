import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createBodyBudget, createFrameCount } from "./body-budget.ts";
import { reasonOf } from "../rpc/errors.ts";

test("bodies stay within the budget together, and release their bytes only once", () => {
  const budget = createBodyBudget(100);
  const [one, other] = [budget.open(), budget.open()];
  expect(one.reserve(60)).toBeUndefined();
  expect(other.reserve(40)).toBeUndefined();
  const rejection = other.reserve(41);
  expect(rejection && reasonOf(rejection)).toBe("BODY_CAPACITY");
  expect(budget.reservedBytes).toBe(100);
  expect(one.reserve(10)).toBeUndefined();
  expect(other.reserve(41)).toBeUndefined();
  one.release();
  one.release();
  expect(one.reserve(50)).toBeUndefined();
  expect(budget.reservedBytes).toBe(41);
  other.release();
  expect(budget.reservedBytes).toBe(0);
});

test("a framed body holds only its incomplete last frame", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.nat(300), { maxLength: 6 }),
      fc.nat(200),
      fc.integer({ min: 1, max: 50 }),
      (sizes, last, step) => {
        const frames = sizes.map((size) => frame(size));
        const open = frame(last + 1).subarray(0, last);
        const body = Buffer.concat([...frames, open]);
        const count = createFrameCount();
        let buffered = 0;
        for (let at = 0; at < body.length; at += step) buffered = count(body.subarray(at, at + step));
        expect(buffered).toBe(open.length);
      },
    ),
  );
});

function frame(size: number): Buffer {
  const bytes = Buffer.alloc(5 + size);
  bytes.writeUInt32BE(size, 1);
  return bytes;
}
