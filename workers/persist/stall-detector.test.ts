import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { type Logger } from "#runtime/log.ts";

import { type Progress } from "./persist.ts";
import { createStallDetector } from "./stall-detector.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** A detector for one partition, and a function that shows it an open transaction and lets one interval pass. */
function setUp() {
  const persist = { progress: [] as Progress[], inFlight: [] };
  const detector = createStallDetector(persist, {} as Logger, false);
  const storeUpTo = (nextOffset: bigint): void => {
    persist.progress = [{ topic: "events", partition: 0, state: "assigned", nextOffset }];
  };
  const seeTransactionAt = (offset: bigint): void => {
    storeUpTo(offset);
    detector.update(new Map([[0, { stable: offset, end: offset + 1n }]]));
    vi.advanceTimersByTime(5_000);
  };
  return { detector, storeUpTo, seeTransactionAt };
}

test("short transactions are not a stall, even if one is open at every check", () => {
  const { detector, seeTransactionAt } = setUp();
  for (const offset of [2n, 40n, 90n]) {
    seeTransactionAt(offset);
    expect(detector.unhealthyReason).toBeUndefined();
  }
});

test("a transaction that is open at two checks is a stall until the partition advances", () => {
  const { detector, storeUpTo, seeTransactionAt } = setUp();
  seeTransactionAt(2n);
  seeTransactionAt(2n);
  expect(detector.unhealthyReason).toContain("for the end of an open transaction");
  storeUpTo(4n);
  expect(detector.unhealthyReason).toBeUndefined();
});

test.each([true, false])(
  "a slow batch names OpenSearch only if it keeps the events: %s",
  (usesOpenSearch) => {
    const inFlight = [{ topic: "events", partition: 0, from: 3n, since: Date.now() }];
    const detector = createStallDetector({ progress: [], inFlight }, {} as Logger, usesOpenSearch);
    vi.advanceTimersByTime(10_000);
    expect(detector.unhealthyReason!.includes("OpenSearch")).toBe(usesOpenSearch);
  },
);
