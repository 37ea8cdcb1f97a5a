import { describe, expect, test } from "vitest";

import { type Checkpoint } from "#postgres/consumers/checkpoints.ts";

import { refreshSeeks, distanceOf, type OffsetState, planRestart } from "./restart-plan.ts";

const TOPIC = "events";

function checkpoint(partition: number, nextOffset: bigint | undefined, logId = "log"): Checkpoint {
  return {
    topic: TOPIC,
    partition,
    nextOffset,
    highWater: nextOffset,
    generation: 1n,
    logId,
    owner: "worker",
  };
}

/** Three partitions with offsets from 100 to 200. */
function offsetState(
  checkpoints: readonly Checkpoint[],
  committed: readonly (readonly [number, bigint])[] = [],
): OffsetState {
  const range = { start: 100n, end: 200n, stable: 200n, topicId: "log" };
  const log = new Map([0, 1, 2].map((partition) => [partition, range]));
  return { topic: TOPIC, log, checkpoints, committed: new Map(committed) };
}

const violationsOf = (plan: ReturnType<typeof planRestart>) =>
  plan.ok ? [] : plan.violations.map(({ field, reason }) => [field, reason]);

describe("a restart plan", () => {
  test("for STORED uses the checkpoints, or the log start if there is none, whatever Kafka committed", () => {
    const plan = planRestart(
      { kind: "STORED" },
      offsetState([checkpoint(0, 150n), checkpoint(1, 50n)], [[2, 170n]]),
    );
    expect(plan).toMatchObject({
      ok: true,
      value: [
        { partition: 0, from: 150n, to: 150n },
        // The records in between have left the log.
        { partition: 1, from: 50n, to: 100n },
        { partition: 2, from: 170n, to: 100n },
      ],
    });
  });

  test("reports each partition whose checkpoint is from another log or beyond the log end", () => {
    const known = [checkpoint(0, 150n, "former"), checkpoint(1, 201n), checkpoint(2, 150n, "")];
    expect(violationsOf(planRestart({ kind: "STORED" }, offsetState(known)))).toEqual(
      Array(3).fill(["stored", "INVALID_TARGET"]),
    );
    // A checkpoint from another log gives no `from`.
    expect(planRestart({ kind: "LATEST" }, offsetState(known))).toMatchObject({
      ok: true,
      value: [
        { from: undefined, to: 200n },
        { from: 201n, to: 200n },
        { from: undefined, to: 200n },
      ],
    });
  });

  test("for TIME uses the first record at that time, or the log end if there is none", () => {
    const offsets = new Map([
      [0, 120n],
      [1, undefined],
    ]);
    const plan = planRestart({ kind: "TIME", offsets }, offsetState([checkpoint(0, 150n)]));
    expect(plan).toMatchObject({ ok: true, value: [{ to: 120n }, { to: 200n }, { to: 200n }] });
  });

  test("for EXPLICIT moves only the listed partitions, and accepts the log start and end", () => {
    const offsets = [
      { topic: "", partition: 2, offset: 200n },
      { topic: TOPIC, partition: 0, offset: 100n },
    ];
    const plan = planRestart({ kind: "EXPLICIT", offsets }, offsetState([checkpoint(0, 150n)]));
    expect(plan).toMatchObject({
      ok: true,
      value: [
        { partition: 2, from: undefined, to: 200n },
        { partition: 0, from: 150n, to: 100n },
      ],
    });
  });

  test("reports all invalid offsets at once", () => {
    const offsets = [
      { topic: "another", partition: 0, offset: 100n },
      { topic: "", partition: 3, offset: 100n },
      { topic: "", partition: 0, offset: 99n },
      { topic: "", partition: 0, offset: 201n },
    ];
    expect(violationsOf(planRestart({ kind: "EXPLICIT", offsets }, offsetState([])))).toEqual([
      ["explicit.offsets[0].topic", "INVALID_TARGET"],
      ["explicit.offsets[1].partition", "INVALID_TARGET"],
      ["explicit.offsets[2].offset", "INVALID_TARGET"],
      ["explicit.offsets[3].partition", "INVALID_TARGET"],
      ["explicit.offsets[3].offset", "INVALID_TARGET"],
    ]);
    expect(violationsOf(planRestart({ kind: "EXPLICIT", offsets: [] }, offsetState([])))).toEqual([
      ["explicit.offsets", "INVALID_TARGET"],
    ]);
  });
});

test("batches stored during the drain move the target only for STORED and LATEST", () => {
  const seek = {
    topic: TOPIC,
    partition: 0,
    from: 150n,
    to: 150n,
    logStart: 100n,
    logEnd: 200n,
    topicId: "log",
  };
  const now = [checkpoint(0, 160n)];
  expect(refreshSeeks("STORED", [seek], now)).toMatchObject([{ from: 160n, to: 160n }]);
  expect(refreshSeeks("LATEST", [seek], now)).toMatchObject([{ from: 160n, to: 160n }]);
  expect(refreshSeeks("TIME", [seek], now)).toMatchObject([{ from: 160n, to: 150n }]);
  expect(refreshSeeks("LATEST", [{ ...seek, to: 170n }], now)).toMatchObject([{ from: 160n, to: 170n }]);
  expect(refreshSeeks("STORED", [seek], [checkpoint(0, 160n, "former")])).toEqual([seek]);
});

test("a seek counts the records in the log that it skips or rereads", () => {
  const distance = (from: bigint | undefined, to: bigint) => distanceOf({ from, to, logStart: 100n });
  expect(distance(150n, 170n)).toEqual({ skipped: 20n, repeated: 0n });
  expect(distance(150n, 120n)).toEqual({ skipped: 0n, repeated: 30n });
  expect(distance(undefined, 120n)).toEqual({ skipped: 20n, repeated: 0n });
  expect(distance(50n, 120n)).toEqual({ skipped: 20n, repeated: 0n });
  expect(distance(120n, 120n)).toEqual({ skipped: 0n, repeated: 0n });
});
