import { describeOnPostgresLog } from "./reuse.ts";

describeOnPostgresLog(
  "server/dead-letters/dead-letters.test.ts",
  "server/dead-letters/replay.test.ts",
  "server/dead-letters/redrives.test.ts",
  "server/dead-letters/resolve.test.ts",
);
