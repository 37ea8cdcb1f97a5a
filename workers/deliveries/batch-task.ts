import { setImmediate, setTimeout as sleep } from "node:timers/promises";

import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask, type PeriodicTask } from "#runtime/periodic.ts";

const RETRY_MS = 500;
const IDLE_MS = 60_000;

/**
 * A task that runs when it is woken, on whatever has collected by then. After a failure it pauses, however often it is
 * woken, and then tries again.
 *
 * @param step returns true if it has more to do at once.
 */
export function createBatchTask(name: string, log: Logger, step: () => Promise<boolean>): PeriodicTask {
  const task = createPeriodicTask(name, IDLE_MS, log, async () => {
    // The other events of this turn of the event loop join the batch.
    await setImmediate();
    try {
      return await step();
    } catch (error) {
      await sleep(RETRY_MS);
      task.wake();
      throw error;
    }
  });
  return task;
}
