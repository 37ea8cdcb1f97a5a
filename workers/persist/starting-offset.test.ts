import { expect, test } from "vitest";

import { type LogRange } from "#event-log/log.ts";
import { type Claim, REJECTED_LOG } from "#postgres/consumers/claims.ts";

import { findStart } from "./starting-offset.ts";

const LOG: LogRange = { start: 100n, end: 200n, committed: undefined, stable: 200n, topicId: undefined };

function claim(nextOffset: bigint | undefined, change: Partial<Claim> = {}): Claim {
  const topic = "weir.events.v1";
  return {
    group: "g",
    topic,
    partition: 3,
    epoch: 1n,
    generation: 1n,
    owner: "o",
    nextOffset,
    highWater: nextOffset,
    logId: undefined,
    logSince: "-infinity",
    ...change,
  };
}

test.each<[string, bigint | undefined, bigint | undefined, bigint]>([
  ["the checkpoint, whatever Kafka committed", 150n, 120n, 150n],
  ["Kafka's committed offset if there is no checkpoint", undefined, 120n, 120n],
  ["the log start if there is neither", undefined, undefined, 100n],
  ["a checkpoint exactly at the log start", 100n, undefined, 100n],
  ["a checkpoint exactly at the log end", 200n, undefined, 200n],
  ["the log start if the checkpoint is below it", 60n, 150n, 100n],
  ["the log start if the committed offset is below it", undefined, 99n, 100n],
])("starts at %s", (_, nextOffset, committed, offset) => {
  expect(findStart(claim(nextOffset), { ...LOG, committed })).toEqual({
    outcome: "start",
    offset,
  });
});

test.each<[string, bigint | undefined, bigint | undefined]>([
  ["the checkpoint", 201n, 150n],
  ["the committed offset, without a checkpoint,", undefined, 201n],
])("fails if %s is beyond the log end", (_, nextOffset, committed) => {
  const log = { ...LOG, committed };
  expect(findStart(claim(nextOffset), log)).toEqual({ outcome: "failed", offset: 201n, why: "BEYOND_END" });
});

test("fails if the log ends below what was read before a rewind", () => {
  const rewound = claim(100n, { highWater: 201n });
  expect(findStart(rewound, LOG)).toEqual({ outcome: "failed", offset: 201n, why: "BEYOND_END" });
});

test("accepts a recreated topic if nothing was read from the old one", () => {
  const recreated: LogRange = { start: 0n, end: 9n, committed: 0n, stable: 9n, topicId: "new" };
  const unread = claim(undefined, { logId: "old" });
  expect(findStart(unread, recreated)).toEqual({ outcome: "start", offset: 0n });
  // An operator rewound the offset, but the high-water mark shows that the old topic was read.
  const rewound = claim(0n, { logId: "old", highWater: 5n });
  expect(findStart(rewound, recreated)).toEqual({
    outcome: "failed",
    offset: 0n,
    why: "ANOTHER_TOPIC",
  });
});

test.each<[string, LogRange]>([
  ["longer than the checkpoint", { ...LOG, topicId: "new" }],
  ["shorter than the checkpoint", { ...LOG, end: 110n, topicId: "new" }],
])("fails immediately if the topic was recreated and its log is %s", (_, log) => {
  const failed = { outcome: "failed", offset: 150n, why: "ANOTHER_TOPIC" };
  expect(findStart(claim(150n, { logId: "old" }), log)).toEqual(failed);
});

test.each<[string, string | undefined, string | undefined]>([
  ["are the same", "id", "id"],
  ["are missing from an old checkpoint", undefined, "id"],
  ["are not provided by old brokers", "id", undefined],
])("starts at the checkpoint if the topic ids %s", (_, logId, topicId) => {
  expect(findStart(claim(150n, { logId }), { ...LOG, topicId })).toMatchObject({ offset: 150n });
});

test("a rejected log stays failed until the checkpoint is reset, even if it grows past the checkpoint", () => {
  const rejected = claim(201n, { logId: REJECTED_LOG });
  const grown = { ...LOG, end: 300n, topicId: "id" };
  expect(findStart(rejected, grown)).toEqual({ outcome: "failed", offset: 201n, why: "BEYOND_END" });
  expect(findStart(claim(0n, { generation: 2n }), grown)).toMatchObject({ outcome: "start" });
});
