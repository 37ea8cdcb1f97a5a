import { onTestFinished } from "vitest";

import { type Weir } from "../weir.ts";

/** Settings for a worker that stores events, but sends nothing and leaves recoveries running. */
export const WITHOUT_DELIVER_ROLE = { WEIR_WORKER_ROLES: "persist,maintain" };

/** Sends deliveries and runs recoveries until the test ends. */
export async function startDeliverRole(weir: Weir): Promise<void> {
  const worker = await weir.startWorker({ WEIR_WORKER_ROLES: "deliver" });
  onTestFinished(() => worker.stop());
}
