import cluster from "node:cluster";
import { groupsInUse } from "#runtime/config.ts";
import { runProcess } from "#runtime/process.ts";
import { createCluster } from "./cluster.ts";
import { SETTINGS } from "./context.ts";
import { FEATURES } from "./features.ts";
import { createServer } from "./server.ts";

await runProcess({
  name: "server",
  needs: groupsInUse(SETTINGS),
  async start(process) {
    const { processes, metricsPort } = process.config.http;
    if (processes > 1 && metricsPort !== undefined && cluster.isPrimary) {
      return [createCluster({ processes, metricsPort, log: process.log.scope("cluster") })];
    }
    return await createServer(process, FEATURES);
  },
});
