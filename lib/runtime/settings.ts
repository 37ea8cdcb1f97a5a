import { ADMIN } from "./settings/admin.ts";
import { CONSOLE } from "./settings/console.ts";
import { DATABASE } from "./settings/database.ts";
import { DELIVERY_TOPICS } from "./settings/event-log/delivery-topics.ts";
import { DELIVERY } from "./settings/delivery.ts";
import { FACETS } from "./settings/facets.ts";
import { HTTP } from "./settings/http.ts";
import { JWT } from "./settings/jwt.ts";
import { KAFKA } from "./settings/event-log/kafka.ts";
import { LIMITS } from "./settings/limits.ts";
import { MAINTENANCE } from "./settings/maintenance.ts";
import { OPENSEARCH } from "./settings/opensearch.ts";
import { OUTBOX } from "./settings/outbox.ts";
import { PORTAL } from "./settings/portal.ts";
import { PROCESS } from "./settings/process.ts";
import { PRODUCER } from "./settings/event-log/producer.ts";
import { PROGRESS } from "./settings/progress.ts";
import { SEARCH } from "./settings/search.ts";
import { TAIL } from "./settings/tail.ts";
import { TENANTS } from "./settings/tenants.ts";
import { TOPICS } from "./settings/event-log/topics.ts";
import { TRACING } from "./settings/tracing.ts";
import { WEBHOOKS } from "./settings/webhooks.ts";
import { WORKERS } from "./settings/workers.ts";

/**
 * Every group of settings, in display order. To add a setting, define it in its group's file with its schema, default and
 * description, then run `npm run config -- --markdown`.
 */
export const SETTINGS = {
  process: PROCESS,
  tracing: TRACING,
  http: HTTP,
  jwt: JWT,
  limits: LIMITS,
  kafka: KAFKA,
  topics: TOPICS,
  producer: PRODUCER,
  database: DATABASE,
  opensearch: OPENSEARCH,
  progress: PROGRESS,
  search: SEARCH,
  facets: FACETS,
  tail: TAIL,
  admin: ADMIN,
  console: CONSOLE,
  tenants: TENANTS,
  portal: PORTAL,
  workers: WORKERS,
  maintenance: MAINTENANCE,
  webhooks: WEBHOOKS,
  delivery: DELIVERY,
  deliveryTopics: DELIVERY_TOPICS,
  outbox: OUTBOX,
} as const;
