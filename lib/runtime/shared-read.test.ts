import { expect, test, vi } from "vitest";

import { shareRead } from "./shared-read.ts";

test("callers that arrive during a run share the next one, even if the first fails", async () => {
  const runs: PromiseWithResolvers<string>[] = [];
  const read = shareRead(() => {
    runs.push(Promise.withResolvers());
    return runs.at(-1)!.promise;
  });
  const first = read();
  await vi.waitUntil(() => runs.length === 1);
  const later = [read(), read()];
  runs[0]!.reject(new Error("failed"));
  await expect(first).rejects.toThrow("failed");
  await vi.waitUntil(() => runs.length === 2);
  runs[1]!.resolve("fresh");
  expect(await Promise.all(later)).toEqual(["fresh", "fresh"]);
  expect(runs).toHaveLength(2);
});
