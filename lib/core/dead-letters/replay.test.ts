import { describe, expect, test } from "vitest";

import { type DeadLetter } from "./dead-letter.ts";
import { reject } from "../violations.ts";
import { partitionFor } from "../partition-key.ts";
import {
  inReplayOrder,
  planReplay,
  type ReplayCandidate,
  type ReplayPlan,
  toReplayRecord,
} from "./replay.ts";
import { timestampFrom } from "../encoding/timestamp.ts";
import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

const OWNER = { group: "g", topic: "t", partitions: 12, maxMessageBytes: 1_000 };
const CANDIDATE: ReplayCandidate = {
  group: "g",
  topic: "t",
  partition: 2,
  offset: 7n,
  attempt: 0,
  replays: 0,
  recordTime: 1_700_000_000_000_000n,
  valueSize: 1,
  preview: encodeUtf8("{"),
};
const zeros = (size: number) => ({ valueSize: size, preview: new Uint8Array(512) });
const LETTER: DeadLetter = {
  reason: "MALFORMED",
  detail: "it is broken",
  group: "g",
  position: { topic: "t", partition: 2, offset: 7n },
  timestamp: 1_700_000_000_000,
  attempt: 0,
  key: encodeUtf8("/shop"),
  headers: [],
  value: encodeUtf8("{"),
  time: timestampFrom(1_700_000_001, 0),
};
const READ = { ok: true, value: LETTER } as const;
const REPLAY_HEADERS = 1 + 19 + 1 + 1 + (1 + 14 + 1 + "deadLetters/g:t:2:7".length) + (1 + 13 + 1 + 24);
/** The record's size without its value: batch header, key, accept time, replay headers and length fields. */
const RECORD_OVERHEAD = 61 + 2 + 3 + 6 + 2 + 1 + (1 + 16 + 1 + 20) + REPLAY_HEADERS;
const withValue = (size: number) =>
  ({ ok: true, value: { ...LETTER, value: new Uint8Array(size) } }) as const;
const at = (position: Partial<DeadLetter["position"]>, group = "g") =>
  ({ ok: true, value: { ...LETTER, group, position: { ...LETTER.position, ...position } } }) as const;

describe("a plan", () => {
  test.each<
    [
      what: string,
      candidate: Partial<ReplayCandidate>,
      letter: Parameters<typeof planReplay>[1],
      action: ReplayPlan["action"],
      attempt?: number,
    ]
  >([
    ["for an original record", {}, READ, "REPLAY", 1],
    ["for a failed replay", { attempt: 1 }, READ, "REPLAY", 2],
    ["for a dead letter that was replayed before", { replays: 2 }, READ, "REPLAY", 3],
    ["for a failed replay that was replayed before", { attempt: 1, replays: 1 }, READ, "REPLAY", 3],
    ["for a failed third replay", { attempt: 3 }, READ, "BUDGET_EXHAUSTED"],
    ["for a dead letter that was replayed three times", { replays: 3 }, READ, "BUDGET_EXHAUSTED"],
    ["for an attempt number that a sender made up", { attempt: 999_999 }, READ, "BUDGET_EXHAUSTED"],
    ["for a record whose size differs from the index", { valueSize: 2 }, READ, "UNDECODABLE"],
    ["for a record whose timestamp differs from the index", { recordTime: 1n }, READ, "UNDECODABLE"],
    ["for a record whose bytes differ from the index", { preview: encodeUtf8("[") }, READ, "UNDECODABLE"],
    ["for a dead letter that has left the topic", {}, undefined, "UNDECODABLE"],
    ["for a record that fits only without the replay headers", zeros(900), withValue(900), "TOO_LARGE"],
    [
      "for the largest record that fits",
      zeros(1_000 - RECORD_OVERHEAD),
      withValue(1_000 - RECORD_OVERHEAD),
      "REPLAY",
      1,
    ],
    [
      "for a record one byte too large",
      zeros(1_001 - RECORD_OVERHEAD),
      withValue(1_001 - RECORD_OVERHEAD),
      "TOO_LARGE",
    ],
    ["for an undecodable dead letter", {}, reject("", "MALFORMED", "It is no JSON."), "UNDECODABLE"],
    ["for a foreign record in the dead-letter topic", { group: "", topic: "dlq" }, READ, "UNDECODABLE"],
    ["for an index row from another topic", { topic: "other" }, READ, "FOREIGN_TOPIC"],
    ["for an index row from another group", { group: "other" }, READ, "FOREIGN_TOPIC"],
    ["for a dead letter from another topic", {}, at({ topic: "other" }), "FOREIGN_TOPIC"],
    ["for a dead letter from another group", {}, at({}, "other"), "FOREIGN_TOPIC"],
    ["for a dead letter from another partition", {}, at({ partition: 3 }), "UNDECODABLE"],
    ["for a dead letter from another offset", {}, at({ offset: 8n }), "UNDECODABLE"],
    ["for a missing dead letter from another topic", { topic: "other" }, undefined, "FOREIGN_TOPIC"],
    ["for a missing dead letter with no replays left", { attempt: 3 }, undefined, "BUDGET_EXHAUSTED"],
  ])("%s", (_, candidate, letter, action, attempt) => {
    const plan = planReplay({ ...CANDIDATE, ...candidate }, letter, OWNER);
    expect(plan).toMatchObject({ action, ...(attempt !== undefined && { attempt }) });
    expect("why" in plan).toBe(action !== "REPLAY");
  });
});

describe("the replay order", () => {
  const positions = (...list: readonly (readonly [partition: number, offset: bigint])[]) =>
    list.map(([partition, offset]) => ({ group: "g", topic: "t", partition, offset }));

  test("follows the candidates, but is by offset within a partition", () => {
    const given = positions([0, 40n], [1, 9n], [0, 17n], [0, 18n], [1, 2n]);
    const steps = given.map((letter) => ({ letter }));
    expect(inReplayOrder(steps).map(({ letter }) => letter)).toEqual(
      positions([0, 17n], [1, 2n], [0, 18n], [0, 40n], [1, 9n]),
    );
    expect(steps[0]).toMatchObject({ letter: { offset: 40n } });
  });

  test("is empty for no candidates", () => expect(inReplayOrder([])).toEqual([]));
});

describe("the record to replay", () => {
  const bytes = new Uint8Array([0xff, 0, 1]);

  test("has the original key, value and headers, plus the replay headers", () => {
    const headers = [
      ["ce_id", encodeUtf8("1")],
      ["twice", null],
      ["weir-age-from", encodeUtf8("2023-11-14T22:13:20.000Z")],
      ["weir-replay-attempt", encodeUtf8("1")],
      ["twice", bytes],
      ["weir-replay-of", encodeUtf8("deadLetters/g:t:2:1")],
    ] as const;
    expect(toReplayRecord({ ...LETTER, headers, value: bytes }, 2, OWNER, Date.UTC(2024, 0))).toEqual({
      partition: partitionFor("/shop", 12),
      key: LETTER.key,
      value: bytes,
      headers: [
        ["weir-accept-time", encodeUtf8("2023-11-14T22:13:20Z")],
        ["ce_id", encodeUtf8("1")],
        ["twice", null],
        ["twice", bytes],
        ["weir-replay-attempt", encodeUtf8("2")],
        ["weir-replay-of", encodeUtf8("deadLetters/g:t:2:7")],
        ["weir-age-from", encodeUtf8("2024-01-01T00:00:00.000Z")],
      ],
    });
  });

  test("gets an accept time unless it already has a valid one", () => {
    const acceptTimeOf = (timestamp: number, ...texts: readonly string[]): readonly (string | undefined)[] =>
      toReplayRecord(
        {
          ...LETTER,
          timestamp,
          headers: texts.map((text) => ["weir-accept-time", encodeUtf8(text)] as const),
        },
        1,
        OWNER,
        0,
      )
        .headers.slice(0, -3)
        .map(([, value]) => decodeUtf8(value!));
    expect(acceptTimeOf(1_700_000_000_007)).toEqual(["2023-11-14T22:13:20.007Z"]);
    expect(acceptTimeOf(7, "2023-11-14T22:13:20.000Z")).toEqual(["2023-11-14T22:13:20.000Z"]);
    // The invalid header is kept, and the valid one comes first.
    expect(acceptTimeOf(7, "yesterday")).toEqual(["1970-01-01T00:00:00.007Z", "yesterday"]);
  });

  test("keeps its partition if it has no key, and keeps a null value", () => {
    expect(toReplayRecord({ ...LETTER, key: null, value: null }, 1, OWNER, 0)).toMatchObject({
      partition: 2,
      key: null,
      value: null,
    });
  });
});
