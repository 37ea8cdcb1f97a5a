import { setImmediate as turn } from "node:timers/promises";

import { reply, taskOptions } from "../support/child-task.ts";

// Keeps one core busy, as other work in a small container would, until the benchmark ends.

const SPIN_MS = 100;

await taskOptions();
reply({});
while (process.connected) {
  const end = performance.now() + SPIN_MS;
  while (performance.now() < end) continue;
  await turn();
}
