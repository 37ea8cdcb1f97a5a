import { describeOnPostgresLog } from "./reuse.ts";

describeOnPostgresLog(
  "outbox/end-to-end.test.ts",
  "erasures/erasure.test.ts",
  "server/tail/tail.test.ts",
  "deliveries/failures.slow.test.ts",
);
