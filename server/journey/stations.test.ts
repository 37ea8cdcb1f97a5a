import { expect, test } from "vitest";

import { type EventRecord } from "#core/store/lookup.ts";
import { type DeadLetterFact, type ReplayFact } from "#postgres/journey/facts.ts";
import { type Facts, positionKey } from "./facts.ts";
import { stationsOf } from "./stations.ts";

const positionAt = (offset: bigint) => ({ topic: "events", partition: 0, offset });
const NAME = { source: "/a", id: "1" };

function stored(offset: bigint, acceptTime: number, storedAt: bigint): EventRecord {
  const event = { ...NAME, type: "t", extensions: new Map() } as unknown as EventRecord["event"]["event"];
  return {
    event: {
      event,
      acceptTime,
      principal: "alice",
      position: positionAt(offset),
      dataSize: 0,
      severity: undefined,
      tags: [],
      traceParent: undefined,
      traceState: undefined,
    },
    eventTime: 0n,
    storedAt,
  };
}

function deadLetterAt(
  offset: bigint,
  attempt: number,
  time: bigint,
  more: Partial<DeadLetterFact> = {},
): DeadLetterFact {
  return {
    deadLetter: { group: "g", ...positionAt(offset) },
    reason: "UNPERSISTABLE",
    detail: "",
    attempt,
    principal: "alice",
    time,
    recordedAt: time,
    recordTime: 1_000n,
    replays: 0,
    lastReplay: undefined,
    dismissal: undefined,
    event: NAME,
    eventTime: 0n,
    ...more,
  };
}

function replay(from: bigint, to: bigint, attempt: number, time: bigint): ReplayFact {
  const [origin, position] = [{ group: "g", ...positionAt(from) }, positionAt(to)];
  return { deadLetter: origin, position, attempt, time, principal: "bob", cause: "auditEntries/1" };
}

function factsWith(facts: {
  readonly stored?: readonly EventRecord[];
  readonly deadLetters?: readonly DeadLetterFact[];
  readonly replays?: readonly ReplayFact[];
  readonly duplicates?: readonly bigint[];
}): Facts {
  const { stored: rows = [], deadLetters = [], replays = [], duplicates = [] } = facts;
  return {
    stored: new Map(rows.map((fact) => [positionKey(fact.event.position), fact])),
    deadLetters: new Map(deadLetters.map((fact) => [positionKey(fact.deadLetter), fact])),
    replays: new Map(replays.map((fact) => [positionKey(fact.position), fact])),
    duplicates: new Map(
      duplicates.map((offset) => {
        const position = positionAt(offset);
        return [positionKey(position), { ...NAME, position, eventTime: 0n, recordedAt: 0n, differs: false }];
      }),
    ),
    truncated: false,
  };
}

function linesOf(facts: Facts): string[] {
  return stationsOf({ facts, accepted: [], skips: [] }).map(
    ({ station, position }) => `${station?.case} ${position?.offset ?? "?"}`,
  );
}

test("causes come before effects, even if clocks disagree", () => {
  const facts = factsWith({
    deadLetters: [deadLetterAt(1n, 0, 900n, { replays: 2 }), deadLetterAt(5n, 1, 500n, { replays: 1 })],
    replays: [replay(1n, 5n, 1, 400n), replay(5n, 9n, 2, 300n), replay(1n, 7n, 2, 2_000n)],
    stored: [stored(9n, 1, 100n)],
    duplicates: [7n],
  });
  expect(linesOf(facts)).toEqual([
    "accepted 1",
    "deadLettered 1",
    "replayed 5",
    "deadLettered 5",
    "replayed 9",
    "stored 9",
    "replayed 7",
    "duplicate 7",
  ]);
});

test("a replayed event is accepted only once, even if the replay was not recorded", () => {
  const deadLetters = [deadLetterAt(1n, 0, 2_000n, { replays: 1, lastReplay: 3_000n })];
  const rows = [stored(9n, 1, 4_000n)];
  expect(linesOf(factsWith({ deadLetters, stored: rows }))).toEqual([
    "accepted 1",
    "deadLettered 1",
    "replayed ?",
    "stored 9",
  ]);
  // An event that the producer sent again is accepted twice.
  expect(
    linesOf(factsWith({ deadLetters: [deadLetterAt(1n, 0, 2_000n)], stored: [stored(9n, 3, 4_000n)] })),
  ).toEqual(["accepted 1", "deadLettered 1", "accepted 9", "stored 9"]);
});

test("a cycle of replays terminates", () => {
  const deadLetters = [deadLetterAt(1n, 1, 1n), deadLetterAt(2n, 1, 2n)];
  const replays = [replay(1n, 2n, 2, 3n), replay(2n, 1n, 2, 4n)];
  expect(linesOf(factsWith({ deadLetters, replays }))).toHaveLength(4);
});

test("a record that was dead-lettered, read again and stored lists the dead letter first", () => {
  const facts = factsWith({ stored: [stored(1n, 1, 9_000n)], deadLetters: [deadLetterAt(1n, 0, 5_000n)] });
  const cases = stationsOf({ facts, accepted: [], skips: [] }).map(({ station }) => station!.case);
  expect(cases).toEqual(["accepted", "deadLettered", "stored"]);
});
