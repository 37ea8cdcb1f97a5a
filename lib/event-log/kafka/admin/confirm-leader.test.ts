import { expect, test } from "vitest";

import { type Leadership } from "../adapter.ts";
import { confirmLeader } from "./confirm-leader.ts";

type View = readonly [leader: number, leaderEpoch: number] | "fails" | "hangs";

/** Broker N has the view at index N - 1. Broker 1 is asked first, and counts all of them as alive. By default, all are replicas. */
function confirm(views: readonly View[], only?: readonly number[]): Promise<Leadership> {
  const liveBrokers = views.map((_, index) => index + 1);
  async function leadership(_partition: unknown, brokerId = 1): Promise<Leadership> {
    const view = views[brokerId - 1]!;
    if (view === "fails") throw new Error("connection refused");
    if (view === "hangs") return new Promise(() => {});
    return { leader: view[0], leaderEpoch: view[1], liveBrokers, replicas: only ?? liveBrokers };
  }
  return confirmLeader({ leadership }, { topic: "events", partition: 0 }, 10);
}

const FIRST: View = [1, 5];

test.each<[string, View[]]>([
  ["it is the only replica", [FIRST]],
  ["all replicas agree", [FIRST, FIRST, FIRST]],
  ["one of three cannot be reached", [FIRST, FIRST, "fails"]],
  ["one of three hangs", [FIRST, "hangs", FIRST]],
])("a leader is confirmed if %s", async (_, views) => {
  expect(await confirm(views)).toMatchObject({ leader: 1, leaderEpoch: 5 });
});

test.each<[string, View[]]>([
  ["broker 3 disagrees", [FIRST, FIRST, [3, 6]]],
  ["broker 2 disagrees", [FIRST, [1, 7], FIRST]],
  ["broker 2 did not answer", [FIRST, "hangs"]],
  ["broker 2 and broker 3 did not answer", [FIRST, "fails", "hangs"]],
  ["broker 2 is no longer the leader", [[2, 4], FIRST]],
  ["the partition has no leader", [[-1, 6]]],
])("a leader is not confirmed if %s", async (reason, views) => {
  await expect(confirm(views)).rejects.toThrow(reason);
});

test("if the other replicas are down, another broker must confirm the leader", async () => {
  await expect(confirm([FIRST, [9, 6]], [1, 9])).rejects.toThrow("broker 2 disagrees");
  await expect(confirm([FIRST, "fails", "hangs"], [1, 9])).rejects.toThrow("did not answer");
  expect(await confirm([FIRST, "fails", FIRST], [1, 9])).toMatchObject({ leader: 1 });
  expect(await confirm([FIRST], [1, 9])).toMatchObject({ leader: 1 });
});

test("a partition's only replica needs no answer from other brokers", async () => {
  expect(await confirm([FIRST, "fails", "hangs"], [1])).toMatchObject({ leader: 1 });
});
