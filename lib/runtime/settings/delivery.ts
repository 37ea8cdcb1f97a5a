import { duration, integer } from "./schemas.ts";
import { buildWithPool, defineGroup } from "./setting.ts";

/** The settings of the deliver role. Times are in milliseconds. */
export const DELIVERY = defineGroup({
  title: "Workers: delivery",
  settings: {
    poolSize: {
      name: "WEIR_DELIVERY_DATABASE_POOL",
      advanced: true,
      schema: integer(2, 1_000),
      default: "4",
      unit: "connections",
      description:
        "The maximum number of connections of the deliver role. These connections count towards WEIR_DATABASE_CONNECTIONS.",
    },
    leaseMs: {
      name: "WEIR_DELIVERY_LEASE",
      advanced: true,
      schema: duration("2s", "5m"),
      default: "15s",
      unit: "duration",
      description: "How long after a worker dies another worker takes over its webhooks.",
    },
    fastSlots: {
      name: "WEIR_DELIVERY_FAST_LANE",
      advanced: true,
      schema: integer(1, 100_000),
      default: "2000",
      unit: "requests",
      description:
        "The maximum number of requests that a worker has in flight in the fast lane. Each tenant, and each of the operator's webhooks, can always have four requests in flight. A request counts once for each 256 KiB of payload.",
    },
    slowSlots: {
      name: "WEIR_DELIVERY_SLOW_LANE",
      advanced: true,
      schema: integer(1, 100_000),
      default: "200",
      unit: "requests",
      description: "The maximum number of requests that a worker has in flight in the slow lane.",
    },
    slowRequestMs: {
      name: "WEIR_DELIVERY_SLOW_AFTER",
      advanced: true,
      schema: duration("50ms", "60s"),
      default: "5s",
      unit: "duration",
      description:
        "A webhook moves to the slow lane if its slots are full and no request finishes within this time. Three quicker responses in a row move it back.",
    },
    slowPerSecond: {
      name: "WEIR_DELIVERY_SLOW_RATE",
      advanced: true,
      schema: integer(1, 100_000),
      default: "5",
      unit: "requests per second",
      description: "The rate limit of each webhook in the slow lane.",
    },
    probeDelayMs: {
      name: "WEIR_CIRCUIT_PROBE_DELAY",
      advanced: true,
      schema: duration("10ms", "24h"),
      default: "30s",
      unit: "duration",
      description:
        "How long an open circuit breaker waits before its first probe. The delay doubles after each failed probe (exponential backoff).",
    },
    maxProbeDelayMs: {
      name: "WEIR_CIRCUIT_MAX_PROBE_DELAY",
      advanced: true,
      schema: duration("10ms", "24h"),
      default: "5m",
      unit: "duration",
      description:
        "The longest delay between two probes. The delay for an endpoint that is throttled repeatedly also grows up to this limit, unless its Retry-After asks for more.",
    },
    disableAfterMs: {
      name: "WEIR_CIRCUIT_DISABLE_AFTER",
      schema: duration("100ms", "365d"),
      default: "5d",
      unit: "duration",
      description:
        "A subscription is disabled once its circuit breaker has been open, or every response has been Retry-After, for this long.",
    },
    expiryMs: {
      name: "WEIR_DELIVERY_EXPIRY",
      schema: duration("1s", "3650d"),
      default: "30d",
      unit: "duration",
      description:
        "A delivery that has waited this long fails as EXPIRED. For a scheduled delivery, the time counts from when the delivery is due. A shorter period needs weir retention confirm.",
    },
    deliveredMs: {
      name: "WEIR_DELIVERY_RETENTION",
      schema: duration("1s", "3650d"),
      default: "7d",
      unit: "duration",
      description: "How long delivered and coalesced deliveries are kept, with their attempts.",
    },
    failedMs: {
      name: "WEIR_DELIVERY_RETENTION_FAILED",
      schema: duration("1s", "3650d"),
      default: "30d",
      unit: "duration",
      description:
        "How long failed and cancelled deliveries are kept, and so how long they can be retried. A shorter period needs weir retention confirm.",
    },
  },
  build: buildWithPool,
});
