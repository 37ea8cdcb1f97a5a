import { diagnoseKafka } from "#kafka/diagnose.ts";
import { diagnosePostgres } from "#postgres/diagnose.ts";
import { openOutboxDatabase } from "#postgres/outbox/database.ts";
import { checkRelayPrivileges } from "#postgres/outbox/privileges.ts";
import { type Config, ConfigError, loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { silentLogger } from "#runtime/log.ts";

import { checkIssuerClock } from "./issuer-clock.ts";
import { checkCertificate, checkSettings } from "./settings.ts";
import { checkTokens } from "./tokens.ts";

/** Runs every check whose settings are valid, concurrently, and returns the findings in a fixed order. Changes nothing. */
export async function diagnose(sampleToken: string | undefined): Promise<readonly Finding[]> {
  const findings = await Promise.all([
    run("Settings", [], checkSettings),
    run("TLS certificate", ["http"], checkCertificate),
    run("PostgreSQL", ["database", "search", "tail", "admin", "delivery", "outbox"], diagnosePostgres),
    run("Outboxes", ["outbox", "database"], checkOutboxes),
    run("Kafka", ["kafka", "topics", "deliveryTopics", "workers"], diagnoseKafka),
    run("Issuer clock", ["jwt"], checkIssuerClock),
    run("Tokens", ["jwt", "http"], (config) => checkTokens(config, sampleToken)),
  ]);
  return findings.flat();
}

/** Runs a check with these groups of settings. It is skipped if they are invalid, which `checkSettings` reports. */
async function run<G extends keyof Config>(
  check: string,
  groups: readonly G[],
  work: (config: Pick<Config, NoInfer<G>>) => Promise<readonly Finding[]> | readonly Finding[],
): Promise<readonly Finding[]> {
  try {
    return await work(loadConfig(groups));
  } catch (error) {
    if (error instanceof ConfigError) return [];
    const message = `The check failed: ${error instanceof Error ? error.message : String(error)}.`;
    return [{ check, status: "problem", message, remedy: "Fix the cause and check again." }];
  }
}

async function checkOutboxes({ outbox, database }: Pick<Config, "outbox" | "database">): Promise<Finding[]> {
  const { connectTimeoutMs } = database;
  const pool = {
    applicationName: "weir doctor",
    poolSize: 1,
    connectTimeoutMs,
    timeoutMs: connectTimeoutMs,
    log: silentLogger,
  };
  const findings = await Promise.all(
    outbox.outboxes.map(async (location) => {
      await using db = openOutboxDatabase({ ...pool, ...location });
      return await checkRelayPrivileges(db);
    }),
  );
  return findings.flat();
}
