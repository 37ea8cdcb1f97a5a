import { rmSync, writeFileSync } from "node:fs";

import { quote } from "./panel.ts";

/** The variables that another process needs in order to call or join this Weir, besides the operator's settings. */
const LOCAL = [
  "WEIR_URL",
  "WEIR_WORKERS_URL",
  "WEIR_DATABASE_URL",
  "WEIR_KAFKA_BROKERS",
  "WEIR_KAFKA_TLS",
  "WEIR_KAFKA_SASL_MECHANISM",
  "WEIR_OPENSEARCH_URL",
  "WEIR_OPENSEARCH_REPLICAS",
  "WEIR_JWT_ALGORITHM",
  "WEIR_JWT_SECRET",
  "WEIR_JWT_ISSUER",
  "WEIR_SECRET_KEYS",
  "WEIR_WEBHOOK_ALLOWED_NETWORKS",
  "WEIR_TENANT_ALLOWED_NETWORKS",
  "WEIR_OUTBOXES",
];

/** The settings whose values belong to one data folder, unless the operator sets them. */
export const CHOSEN: readonly string[] = [
  "WEIR_DATABASE_URL",
  "WEIR_KAFKA_BROKERS",
  "WEIR_OPENSEARCH_URL",
  "WEIR_SECRET_KEYS",
  "WEIR_OUTBOXES",
];

/** Lists the values that the launcher chose, so that a later start does not mistake them for the operator's. */
export const STARTED = "WEIR_DEV_STARTED";

/**
 * Writes these settings to a private file that a shell can source (`set -a; . FILE`). Listening ports are omitted, so
 * that other processes choose their own. `overridden` names the settings in CHOSEN that the operator has set.
 */
export function writeEnvFile(file: string, env: NodeJS.ProcessEnv, overridden: readonly string[]): void {
  const started = CHOSEN.filter((name) => env[name] !== undefined && !overridden.includes(name));
  const lines = LOCAL.flatMap((name) => (env[name] === undefined ? [] : [`${name}=${quote(env[name])}\n`]));
  lines.push(`${STARTED}=${quote(started.map((name) => env[name]).join(" "))}\n`);
  // The mode applies only to a new file.
  rmSync(file, { force: true });
  writeFileSync(file, lines.join(""), { mode: 0o600 });
}
