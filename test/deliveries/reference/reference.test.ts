import { expect, it } from "vitest";

import { SEED } from "../../support/seed.ts";
import { testAgainstModel } from "./compare.ts";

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
