import { runProcess } from "#runtime/process.ts";

import { SETTINGS } from "./context.ts";
import { createWorkers } from "./workers.ts";

await runProcess({
  name: "workers",
  needs: SETTINGS,
  start: async (process) => (await createWorkers(process)).services,
});
