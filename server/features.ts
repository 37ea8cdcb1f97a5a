import { accountingFeature } from "./accounting/feature.ts";
import { auditFeature } from "./audit/feature.ts";
import { consoleFeature } from "./console/feature.ts";
import { consumersFeature } from "./consumers/feature.ts";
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
import { sourcesFeature } from "./sources/feature.ts";
import { statusFeature } from "./status/feature.ts";
import { subscriptionsFeature } from "./subscriptions/feature.ts";
import { tailFeature } from "./tail/feature.ts";
import { tenantsFeature } from "./tenants/feature.ts";

/** Every feature of the server. */
export const FEATURES: readonly Feature[] = [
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
