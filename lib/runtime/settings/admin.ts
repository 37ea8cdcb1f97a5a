import { duration, integer, text } from "./schemas.ts";
import { buildWithPool, defineGroup } from "./setting.ts";

/** The admin key, and the limits of the admin services. Times are in milliseconds. */
export const ADMIN = defineGroup({
  title: "Server: administration",
  settings: {
    key: {
      name: "WEIR_ADMIN_KEY",
      schema: text
        .refine(
          (key) => /^[!-~]{32,}$/.test(key),
          "must be at least 32 printable ASCII characters without spaces, such as the output of: openssl rand -hex 32",
        )
        .refine((key) => !/^weir_tt_/i.test(key), "must not begin with weir_tt_, as tenant tokens do")
        .refine((key) => !/^weir_vt_/i.test(key), "must not begin with weir_vt_, as viewer tokens do"),
      secret: true,
      unit: "text",
      description:
        "While this is set, it works as an API key with every scope, except on a server for tenants only. It is never stored. Use at least 32 random characters, without spaces.",
    },
    poolSize: {
      name: "WEIR_ADMIN_DATABASE_POOL",
      advanced: true,
      schema: integer(1, 1_000),
      default: "4",
      unit: "connections",
      description:
        "The maximum number of connections to WEIR_DATABASE_URL that a server uses for its admin services. These connections count towards WEIR_DATABASE_CONNECTIONS.",
    },
    statementTimeoutMs: {
      name: "WEIR_ADMIN_STATEMENT_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "5m"),
      default: "5s",
      unit: "duration",
      description: "How long one statement of an admin service may run.",
    },
    concurrency: {
      name: "WEIR_ADMIN_CONCURRENCY",
      advanced: true,
      schema: integer(1, 1_000),
      default: "8",
      unit: "calls",
      description: "How many admin calls run concurrently.",
    },
    queue: {
      name: "WEIR_ADMIN_QUEUE",
      advanced: true,
      schema: integer(0, 100_000),
      default: "16",
      unit: "calls",
      description: "How many admin calls may be queued. Further calls fail with UNAVAILABLE.",
    },
    queueWaitMs: {
      name: "WEIR_ADMIN_QUEUE_WAIT",
      advanced: true,
      schema: duration("0s", "1m"),
      default: "1s",
      unit: "duration",
      description: "How long an admin call may be queued before it fails with UNAVAILABLE.",
    },
    deadLetterScanMs: {
      name: "WEIR_DEAD_LETTER_SCAN_TIME",
      advanced: true,
      schema: duration("10ms", "5m"),
      default: "5s",
      unit: "duration",
      description:
        "How long to scan dead letters for one page or plan before returning a partial result. Reading the dead letters found for a plan may take half as long again.",
    },
  },
  build: buildWithPool,
});
