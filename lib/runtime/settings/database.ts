import { readDatabaseUrl } from "#core/database-url.ts";
import { skipsVerification } from "#core/tls.ts";

import { certificates, databaseUrl, diskSize, duration, integer } from "./schemas.ts";
import { buildWithPool, type ConfigOf, defineGroup } from "./setting.ts";

/** The primary database. Times are in milliseconds. */
export const DATABASE = defineGroup({
  title: "PostgreSQL",
  settings: {
    url: {
      name: "WEIR_DATABASE_URL",
      schema: databaseUrl,
      required: true,
      unit: "URL",
      secret: true,
      description:
        "The database URL, such as postgres://user:password@host:5432/weir. Add ?sslmode=verify-full for TLS. If unset, the commands serve, migrate, doctor, retention and keys --local read DATABASE_URL.",
    },
    ca: {
      name: "WEIR_DATABASE_CA",
      schema: certificates,
      protects: true,
      unit: "PEM",
      description:
        "One or more certificate authorities, as PEM text. It turns on TLS and counts like sslrootcert in every PostgreSQL URL, including the URLs of the replica and the outboxes.",
    },
    /** In bytes. */
    capacity: {
      name: "WEIR_DATABASE_CAPACITY",
      schema: diskSize,
      unit: "size",
      description:
        "The size that the database may reach, such as 10GB: its disk less the write-ahead log. The status warns at 80% of this size, or two weeks before it is reached. Nothing is deleted or refused because of it. Set it for the workers. A server without this setting uses the workers' value.",
    },
    connections: {
      name: "WEIR_DATABASE_CONNECTIONS",
      schema: integer(6, 10_000),
      unit: "connections",
      description:
        "The maximum number of connections that this process opens to WEIR_DATABASE_URL. If unset, it is 7 for `weir serve`. A server or worker gets enough to fill all its pools, or 6 and 8 if PostgreSQL allows fewer than 50 connections. Setting a pool's size raises these defaults.",
    },
    poolSize: {
      name: "WEIR_DATABASE_POOL",
      advanced: true,
      schema: integer(1, 1_000),
      default: "6",
      unit: "connections",
      description:
        "The maximum number of connections that a worker uses for storing events, for maintenance and for redrives. The deliver role has WEIR_DELIVERY_DATABASE_POOL, and a server does not use this setting. These connections count towards WEIR_DATABASE_CONNECTIONS.",
    },
    connectTimeoutMs: {
      name: "WEIR_DATABASE_CONNECT_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "5m"),
      default: "5s",
      unit: "duration",
      description:
        "How long to wait for a pooled or new connection. It must be longer than a login, which `weir doctor` measures.",
    },
    statementTimeoutMs: {
      name: "WEIR_DATABASE_STATEMENT_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "1h"),
      default: "30s",
      unit: "duration",
      description: "How long one statement of a worker may run.",
    },
  },
  rules: [
    {
      keys: ["url", "ca"],
      check(values, report) {
        const { sslmode, uselibpqcompat } = readDatabaseUrl(values.url).parameters;
        if (values.ca !== undefined && skipsVerification(sslmode, uselibpqcompat === "true"))
          report(
            "WEIR_DATABASE_CA",
            `has no effect with sslmode=${sslmode} in the database URL: use sslmode=verify-full, or unset it`,
          );
      },
    },
  ],
  build: buildWithPool,
});

/** The values of {@link DATABASE}. */
export type DatabaseConfig = ConfigOf<typeof DATABASE>;
