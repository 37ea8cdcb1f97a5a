import { expect, test, vi } from "vitest";

import { silentLogger } from "../support/logger.ts";
import { createPartitionReader } from "#event-log/consumer/partition-reader.ts";
import { type ReceivedRecord } from "#event-log/log.ts";

test("a fetch with more records than a function call accepts arguments is delivered in full", async () => {
  const partition = { topic: "t", partition: 0 };
  const count = 300_000;
  let delivered = 0;
  const committed = vi.fn<(offset: bigint) => void>();
  const reader = createPartitionReader({
    partition,
    source: {
      async logRange() {
        const end = BigInt(count);
        return { start: 0n, end, stable: end, committed: undefined, topicId: undefined };
      },
      seek: () => {},
      pause: () => {},
      resume: () => {},
      commit: committed,
    },
    handler: {
      assigned: async () => 0n,
      async records(_, records) {
        expect(records[0]!.offset).toBe(BigInt(delivered));
        delivered += records.length;
      },
      skipped: async () => {},
      revoked: () => {},
    },
    after: Promise.resolve(),
    batchRecords: 10_000,
    batchWaitMs: 0,
    bufferBytes: 1_000_000,
    log: silentLogger,
  });
  await expect.poll(() => reader.waiting?.offset).toBe(0n);
  const records = Array.from({ length: count }, (_, offset): ReceivedRecord => {
    return { ...partition, offset: BigInt(offset), key: null, value: null, headers: [], timestamp: 0 };
  });
  reader.offer({ from: 0n, next: BigInt(count), end: BigInt(count), records });
  await expect.poll(() => delivered).toBe(count);
  reader.stop();
  await reader.ended;
  expect(committed).toHaveBeenLastCalledWith(BigInt(count));
});

test("the handler can check the log between the records that were fetched before and after an interruption", async () => {
  using now = vi.spyOn(performance, "now").mockReturnValue(0);
  const partition = { topic: "t", partition: 0 };
  const calls: string[] = [];
  const reader = createPartitionReader({
    partition,
    source: {
      logRange: async () => ({ start: 0n, end: 0n, stable: 0n, committed: undefined, topicId: undefined }),
      seek: () => {},
      pause: () => {},
      resume: () => {},
      commit: () => {},
    },
    handler: {
      assigned: async () => 0n,
      records: async (_, records) => void calls.push(records.map(({ offset }) => offset).join()),
      resumed: async () => void calls.push("resumed"),
      skipped: async () => {},
      revoked: () => {},
    },
    after: Promise.resolve(),
    batchRecords: 10,
    batchWaitMs: 0,
    bufferBytes: 1_000_000,
    log: silentLogger,
  });
  await expect.poll(() => reader.waiting?.offset).toBe(0n);
  for (const [index, time] of [0, 10, 5_000, 5_010].entries()) {
    now.mockReturnValue(time);
    const offset = BigInt(index);
    const records = [{ ...partition, offset, key: null, value: null, headers: [], timestamp: 0 }];
    reader.offer({ from: offset, next: offset + 1n, end: offset + 1n, records });
  }
  await expect.poll(() => calls).toEqual(["0,1", "resumed", "2,3"]);
  reader.stop();
  await reader.ended;
});
