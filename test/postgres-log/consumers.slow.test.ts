import { describeOnPostgresLog } from "./reuse.ts";

describeOnPostgresLog("server/consumers/consumers.slow.test.ts");
