import { expect, test, vi } from "vitest";

import { forEachInTurns } from "./in-turns.ts";

test("long work lets the event loop run, and ends when its signal is aborted", async () => {
  let visited = 0;
  // Each item takes a millisecond.
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => visited);
  const stop = new AbortController();
  setImmediate(() => stop.abort(new Error("stopped")));
  const work = forEachInTurns(Array.from({ length: 100 }), stop.signal, () => (visited += 1));
  await expect(work).rejects.toThrow("stopped");
  expect(visited).toBeLessThan(3);
});

test.each([
  [true, ["item", "request", "response", "item"]],
  [false, ["item", "request", "item", "response"]],
])("with givesWay %s, a request that arrives in a pause leads to %j", async (givesWay, expected) => {
  const steps: string[] = [];
  // Each step takes a millisecond.
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => steps.length);
  const answered = new Promise((resolve) =>
    setImmediate(() => {
      steps.push("request");
      setTimeout(() => resolve(steps.push("response")), 1);
    }),
  );
  await Promise.all([forEachInTurns([1, 2], undefined, () => steps.push("item"), { givesWay }), answered]);
  expect(steps).toEqual(expected);
});
