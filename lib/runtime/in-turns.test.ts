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
