import { rmSync, writeFileSync } from "node:fs";

import { quote } from "./panel.ts";

/** What another process needs to reach this Weir, or to be one of its own, beside the operator's settings. */
const LOCAL = [
  "WEIR_URL",
  "WEIR_WORKERS_URL",
  "WEIR_DATABASE_URL",
  "WEIR_KAFKA_BROKERS",
  "WEIR_KAFKA_TLS",
  "WEIR_KAFKA_SASL_MECHANISM",
  "WEIR_JWT_ALGORITHM",
  "WEIR_JWT_SECRET",
  "WEIR_JWT_ISSUER",
];

/** Names what the launcher has started itself, by the values of the settings that lead there: a later start does not wait for those. */
export const STARTED = "WEIR_DEV_STARTED";

/**
 * Writes these settings for a shell to read (`set -a; . FILE`), for their owner's eyes alone; their ports are free to choose.
 * `own` are the settings that lead to services of the operator's own.
 */
export function writeEnvFile(file: string, env: NodeJS.ProcessEnv, own: readonly string[]): void {
  const started = ["WEIR_DATABASE_URL", "WEIR_KAFKA_BROKERS"].filter((name) => !own.includes(name));
  const lines = LOCAL.flatMap((name) => (env[name] === undefined ? [] : [`${name}=${quote(env[name])}\n`]));
  lines.push(`${STARTED}=${quote(started.map((name) => env[name]).join(" "))}\n`);
  // The mode is that of a new file alone.
  rmSync(file, { force: true });
  writeFileSync(file, lines.join(""), { mode: 0o600 });
}
