import * as fc from "fast-check";
import { expect, it } from "vitest";

import { SEED } from "../../support/seed.ts";
import { anySharingCommands, type Command, type Job } from "./commands.ts";
import { testAgainstModel } from "./compare.suite.ts";
import { PAIRS } from "./pairs.ts";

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

const dated = (date: number, count = 1): Command => ({ ...PUBLISH, count, date });
const TAKE: Command = { do: "begin attempts", limit: 1, acks: 1 };

it.each([false, true])(
  "an event replaces only those that are not dated later (ordered: %s)",
  async (ordered) => {
    const settings = { kind: "coalescing pull", ordered, maxAge: undefined, delays: [] } as const;
    const replacedOf = async (...events: Command[]): Promise<number[]> =>
      (await run(settings, [...events, TAKE, TAKE, TAKE])).flatMap((status, index) =>
        status === "COALESCED" ? index : [],
      );
    expect(await replacedOf(dated(1), dated(0))).toEqual([]);
    expect(await replacedOf(dated(1), dated(1))).toEqual([0]);
    expect(await replacedOf(dated(2), dated(3), dated(0), dated(1))).toEqual([0, 2]);
    // More events with an older date than one comparison covers. One of each date is left.
    expect(await replacedOf(dated(1, 250), dated(0, 250))).toHaveLength(498);
  },
);

// The model has no limits for webhooks, because a worker applies them in memory.
it.each(PAIRS.filter(([, { settings }]) => settings.kind !== "push" || settings.sharing === undefined))(
  `%s behaves like the model, with the seed ${SEED}`,
  async (_, { settings, demand, keys }, number) => {
    const [sample] = await fc.sample<readonly Command[]>(
      anySharingCommands.filter(({ length }) => length >= 60),
      { seed: SEED * PAIRS.length + number, numRuns: 1, plugins: [fc.unbiased()] },
    );
    const commands = sample!.slice(0, 60).flatMap((command, index): Command | [] => {
      if (command.do === "set delay" || command.do === "set sharing") return [];
      if (command.do === "begin attempts")
        return { ...command, prefetchCount: 0, maxRunLength: 1, ...demand };
      if (command.do !== "publish") return command;
      return { ...command, key: keys === "many keys" ? index % 7 : Number(index % 10 === 0) };
    });
    expect(await run(settings, commands)).not.toEqual([]);
  },
);
