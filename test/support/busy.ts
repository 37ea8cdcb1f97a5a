import { vi } from "vitest";

import { batchDelayMs } from "#runtime/batching.ts";

/** Keeps the event loop busy until the process waits for batches. It goes on waiting until the result is disposed. */
export function makeProcessBusy(): Disposable {
  while (batchDelayMs(0) === 0);
  const loop = performance.eventLoopUtilization();
  return vi.spyOn(performance, "eventLoopUtilization").mockReturnValue(loop);
}
