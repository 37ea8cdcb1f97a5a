import { createContextValues } from "@connectrpc/connect";
import { expect, onTestFinished, test, vi } from "vitest";

import { metered, workKey, type WorkMeter } from "./work.ts";

test("a computation counts with its time beyond a millisecond, up to a limit, even if it fails", () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const record = vi.fn<WorkMeter["record"]>();
  const context = {
    values: createContextValues().set(workKey, { charge() {}, record, readWaitMs: () => 0 }),
  };
  for (const ms of [1, 11, 5_000]) metered(context, () => vi.advanceTimersByTime(ms));
  const fail = (): never => {
    vi.advanceTimersByTime(3);
    throw new Error("invalid");
  };
  expect(() => metered(context, fail)).toThrow("invalid");
  expect(record.mock.calls.flat()).toEqual([{ ms: 10 }, { ms: 99 }, { ms: 2 }]);
});
