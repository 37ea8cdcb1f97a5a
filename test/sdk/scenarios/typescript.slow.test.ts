import { join } from "node:path";

import { INBOX_SCENARIOS } from "./inbox-table.ts";
import { testScenarios } from "./runner.ts";
import { SCENARIOS } from "./table.ts";

testScenarios([
  {
    name: "TypeScript",
    command: [process.execPath, join(import.meta.dirname, "typescript-driver.ts")],
    scenarios: [...INBOX_SCENARIOS, ...SCENARIOS],
  },
]);
