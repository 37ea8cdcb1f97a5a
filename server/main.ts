import cluster from "node:cluster";
import { groupsInUse } from "#runtime/config.ts";
import { runProcess } from "#runtime/process.ts";
import { accountingFeature } from "./accounting/feature.ts";
import { auditFeature } from "./audit/feature.ts";
import { createCluster } from "./cluster.ts";
import { consoleFeature } from "./console/feature.ts";
import { consumersFeature } from "./consumers/feature.ts";
import { SETTINGS } from "./context.ts";
import { deadLettersFeature } from "./dead-letters/feature.ts";
import { deliveriesFeature } from "./deliveries/feature.ts";
import { deliveryMonitorFeature } from "./deliveries/monitor.ts";
import { erasuresFeature } from "./erasures/feature.ts";
import { eventTypesFeature } from "./event-types/feature.ts";
import { type Feature } from "./feature.ts";
import { ingestFeature } from "./ingest/feature.ts";
import { keysFeature } from "./keys/feature.ts";
import { outboxFeature } from "./outbox/feature.ts";
import { portalFeature } from "./portal/feature.ts";
import { searchFeature } from "./search/feature.ts";
import { createServer } from "./server.ts";
import { sourcesFeature } from "./sources/feature.ts";
import { statusFeature } from "./status/feature.ts";
import { subscriptionsFeature } from "./subscriptions/feature.ts";
import { tailFeature } from "./tail/feature.ts";
import { tenantsFeature } from "./tenants/feature.ts";

const FEATURES: readonly Feature[] = [
  ingestFeature,
  sourcesFeature,
  searchFeature,
  tailFeature,
  eventTypesFeature,
  accountingFeature,
  auditFeature,
  consumersFeature,
  statusFeature,
  deadLettersFeature,
  subscriptionsFeature,
  deliveriesFeature,
  tenantsFeature,
  keysFeature,
  consoleFeature,
  portalFeature,
  deliveryMonitorFeature,
  outboxFeature,
  erasuresFeature,
];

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
