import { afterEach, beforeEach, expect, it, vi } from "vitest";

import { FRONT } from "#postgres/deliveries/position.ts";

import { createAssignment } from "./assignment.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const WORKERS = ["a", "b", "c"];
const KEYS = [0, 1, 2, 3, 4, 5];

function sweepOf(lackingKey: readonly string[], revision = 1) {
  return { workers: WORKERS, due: KEYS.map((key) => ({ key, revision, front: FRONT, lackingKey })) };
}

it.each([
  { lacking: [], owners: "a b c a b c" },
  { lacking: ["a"], owners: "b b c c b c" },
  { lacking: ["a", "b"], owners: "c c c c c c" },
  { lacking: WORKERS, owners: "a b c a b c" },
])("each webhook has one worker if $lacking lack its secret key", ({ lacking, owners }) => {
  const assignments = WORKERS.map((worker) => createAssignment(worker));
  for (const each of assignments) each.update(sweepOf(lacking), () => false);
  const ownersOf = (key: number) => WORKERS.filter((_, at) => assignments[at]!.isOwn(key)).join("+");
  expect(KEYS.map(ownersOf).join(" ")).toBe(owners);
});

it("another worker's webhook is kept while it is leased, and goes back once that worker has the key", () => {
  const assignment = createAssignment("b");
  assignment.update(sweepOf(["a"]), () => false);
  assignment.update({ workers: WORKERS, due: [] }, () => true);
  expect(assignment.isOwn(0)).toBe(true);
  assignment.update(sweepOf([]), () => true);
  expect(assignment.isOwn(0)).toBe(false);
});

it("a webhook that could not be signed is tried again after a minute, or when it changes", () => {
  const assignment = createAssignment("a");
  function isOwnAfter(ms: number, revision: number): boolean {
    vi.advanceTimersByTime(ms);
    assignment.update(sweepOf(WORKERS, revision), () => false);
    return assignment.isOwn(0);
  }
  assignment.setAside(0, 1, "No key.");
  expect([isOwnAfter(59_000, 1), assignment.problems]).toEqual([false, ["No key."]]);
  expect([isOwnAfter(1_000, 1), assignment.problems]).toEqual([true, []]);
  assignment.setAside(0, 1, "No key.");
  expect(isOwnAfter(0, 2)).toBe(true);
});
