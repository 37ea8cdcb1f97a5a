import { createContextValues } from "@connectrpc/connect";
import { expect, onTestFinished, test, vi } from "vitest";

import { metered, workKey, type WorkMeter } from "./work.ts";

test("a computation counts with its CPU time beyond a millisecond, up to a limit, even if it fails", () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  const cpuUsage = vi.spyOn(process, "threadCpuUsage");
  onTestFinished(() => (vi.useRealTimers(), cpuUsage.mockRestore()));
  const take = (ms: number, cpuMs = ms): void => {
    vi.advanceTimersByTime(ms);
    cpuUsage.mockReturnValue({ user: cpuMs * 1_000, system: 0 });
  };
  const record = vi.fn<WorkMeter["record"]>();
  const context = {
    values: createContextValues().set(workKey, { charge() {}, record, readWaitMs: () => 0 }),
  };
  for (const ms of [1, 11, 5_000]) metered(context, () => take(ms));
  const fail = (): never => {
    take(3);
    throw new Error("invalid");
  };
  expect(() => metered(context, fail)).toThrow("invalid");
  expect(record.mock.calls.flat()).toEqual([{ ms: 10 }, { ms: 99 }, { ms: 2 }]);

  record.mockClear();
  // The first waits for a processor, and the second ends just after a tick of the CPU time.
  metered(context, () => take(80, 1));
  metered(context, () => take(1, 4));
  expect(record).not.toHaveBeenCalled();
});
