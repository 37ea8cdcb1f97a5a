import { expect, it, onTestFinished, vi } from "vitest";

import { createProgress } from "./progress.ts";

it("says what a slow step is waiting for, until it ends", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const lines: string[] = [];
  const { step } = createProgress((text) => lines.push(text.trim()));
  const take = (ms: number) => () => new Promise((resolve) => setTimeout(resolve, ms));
  void step(take(2_000), () => "PostgreSQL ready", "PostgreSQL");
  void step(take(45_000), () => "Kafka ready", "Kafka");
  await vi.advanceTimersByTimeAsync(300_000);
  expect(lines).toEqual([
    "2.0 s  PostgreSQL ready",
    "still waiting for Kafka (10 s)",
    "still waiting for Kafka (40 s)",
    "45.0 s  Kafka ready",
  ]);
});
