import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { finishAsFailed, nextBatch, type PendingRecord } from "./pending-record.ts";
import { type PublishResult } from "../log.ts";

function pendingRecord(
  partition: number,
  bytes: number,
  alone = false,
  sent = false,
): PendingRecord & { result?: PublishResult } {
  return {
    record: { topic: "t", partition, key: null, value: null, headers: [], timestamp: 0 },
    bytes,
    since: 0,
    sent,
    alone,
    isFinished: false,
    finish(result) {
      this.result ??= result;
    },
  } as PendingRecord & { result?: PublishResult };
}

describe("the next batch", () => {
  test("takes each partition's oldest records, in order, within the topic's size limit", async () => {
    const waiting = fc.array(
      fc.record({ partition: fc.nat(3), bytes: fc.integer({ min: 1, max: 500 }), alone: fc.boolean() }),
      { maxLength: 60 },
    );
    await fc.assert(
      fc.property(waiting, (shapes) => {
        const records = shapes.map(({ partition, bytes, alone }) => pendingRecord(partition, bytes, alone));
        const batch = nextBatch(records, 1_000);
        expect(batch.size > 0).toBe(records.length > 0);
        for (const [partition, taken] of batch) {
          const mine = records.filter(({ record }) => record.partition === partition);
          expect(taken).toEqual(mine.slice(0, taken.length));
          const bytes = taken.reduce((sum, each) => sum + each.bytes, 61);
          expect(taken.length === 1 || bytes <= 1_000).toBe(true);
          expect(taken.length === 1 || taken.every(({ alone }) => !alone)).toBe(true);
        }
      }),
    );
  });

  test("holds at most 500 records and 8 MiB", () => {
    const small = Array.from({ length: 600 }, (_, index) => pendingRecord(index % 7, 10));
    expect([...nextBatch(small, 1e6).values()].flat()).toHaveLength(500);
    const large = Array.from({ length: 600 }, (_, index) => pendingRecord(index % 600, 1_000_000));
    expect([...nextBatch(large, 2e6).values()].flat()).toHaveLength(8);
  });
});

test("a failed record is unknown if it may be in the log, and refused otherwise", () => {
  const [fresh, sent] = [pendingRecord(0, 1), pendingRecord(0, 1, false, true)];
  for (const each of [fresh, sent]) finishAsFailed(each, "BROKER_AWAY", "why");
  expect(fresh.result).toEqual({
    outcome: "refused",
    cause: "BROKER_AWAY",
    isRecordSpecific: false,
    detail: "why",
  });
  expect(sent.result).toEqual({ outcome: "unknown", detail: "why" });
});
