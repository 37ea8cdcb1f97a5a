import { expect, it } from "vitest";

import { SEED } from "../../support/seed.ts";
import { type Command, type Job } from "./commands.ts";
import { testAgainstModel } from "./compare.suite.ts";

const run = testAgainstModel(SEED, 5);

it("a worker gets past the expired deliveries of an ordered key without a sweep for each", async () => {
  const statuses = await run({ kind: "push", ordered: true, maxAge: 1.9, delays: [] }, [
    { do: "publish", count: 3, key: 0, type: "good", waited: 0, store: true },
    { do: "wait", hours: 2 },
  ]);
  expect(statuses).toEqual(["EXPIRED", "EXPIRED", "EXPIRED"]);
});

it.each([
  ["RETRYABLE", "PENDING"],
  ["SUCCEEDED", "DELIVERED"],
] as const)(
  "a last attempt that ends as %s after an undo leaves its delivery %s",
  async (outcome, status) => {
    const statuses = await run({ kind: "push", ordered: false, maxAge: undefined, delays: [0.5] }, [
      { do: "publish", count: 1, key: 0, type: "good", waited: 0, store: true },
      { do: "begin attempts", limit: 1 },
      { do: "end attempt", nth: 0, outcome: "RETRYABLE" },
      { do: "wait", hours: 1 },
      { do: "begin attempts", limit: 1 },
      { do: "start job", mode: "CANCEL", type: undefined, steps: Infinity },
      { do: "start job", mode: "UNDO_CANCEL", type: undefined, steps: Infinity },
      { do: "end attempt", nth: 0, outcome },
    ]);
    expect(statuses).toEqual([status]);
  },
);

const PUBLISH = { do: "publish", count: 2, key: 0, type: "good", waited: 0, store: true } as const;
const BEGIN = { do: "begin attempts", limit: 1 } as const;
const job = (mode: Job["mode"]): Command => ({ do: "start job", mode, type: undefined, steps: Infinity });

// Random sequences seldom cancel and undo within a delay.
it.each(["push", "pull"] as const)("an undo keeps the time of a delayed %s delivery", async (kind) => {
  const settings = { kind, ordered: true, maxAge: undefined, delays: [], delay: 1.95 };
  const end = { do: "end attempt", nth: 0, outcome: "SUCCEEDED" } as const;
  const commands = [
    PUBLISH,
    job("CANCEL"),
    job("UNDO_CANCEL"),
    BEGIN,
    end,
    { do: "wait", hours: 2 } as const,
    BEGIN,
    end,
  ];
  expect(await run(settings, commands)).toEqual(["DELIVERED", "PENDING"]);
});

it("a postponed retry keeps its time through a resume and an undo, and holds up its key", async () => {
  const statuses = await run({ kind: "pull", ordered: true, maxAge: undefined, delays: [0.5] }, [
    PUBLISH,
    BEGIN,
    { do: "end attempt", nth: 0, outcome: "RETRYABLE" },
    { do: "wait", hours: 1 },
    BEGIN,
    { do: "postpone", nth: 0, hours: 2.95 },
    { do: "resume" },
    BEGIN,
    job("CANCEL"),
    job("UNDO_CANCEL"),
    { do: "retry", nth: 1 },
    BEGIN,
    { do: "count" },
    { do: "retry", nth: 0 },
    BEGIN,
    { do: "end attempt", nth: 0, outcome: "SUCCEEDED" },
  ]);
  expect(statuses).toEqual(["DELIVERED", "PENDING"]);
});

it.each<Command>([
  { do: "wait", hours: 2 },
  { do: "abandon wait", nth: 0 },
])("a handover that ends with $do uses no attempt, but the next lease does", async (ending) => {
  const settings = { kind: "pull", ordered: false, maxAge: undefined, delays: [] } as const;
  const lost = [
    { ...BEGIN, keepsWaiting: true },
    { ...PUBLISH, count: 1 },
  ];
  expect(await run(settings, [...lost, { do: "end attempt", nth: 0, outcome: "SUCCEEDED" }])).toEqual([
    "DELIVERED",
  ]);
  expect(await run(settings, [...lost, ending])).toEqual(["PENDING"]);
  expect(await run(settings, [...lost, ending, BEGIN, { do: "wait", hours: 2 }])).toEqual([
    "RETRIES_EXHAUSTED",
  ]);
});
