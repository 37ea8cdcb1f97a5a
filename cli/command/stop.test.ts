import { expect, onTestFinished, test, vi } from "vitest";
import { stopOnSignals } from "./stop.ts";

test("stops at the first signal, ignores an immediate duplicate, and lets a later one kill the process", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const signals = ["SIGINT", "SIGTERM"] as const;
  const listeners = (): unknown[] => signals.map((signal) => process.listeners(signal));
  const before = listeners();
  {
    using stop = stopOnSignals();
    process.emit("SIGINT", "SIGINT");
    expect(stop.signal.reason).toMatchObject({ message: "Received SIGINT." });
    process.emit("SIGINT", "SIGINT");
  }
  // A signal without a listener kills the process.
  vi.advanceTimersByTime(499);
  for (const each of listeners()) expect(each).toHaveLength(1);
  vi.advanceTimersByTime(1);
  expect(listeners()).toEqual(before);
});
