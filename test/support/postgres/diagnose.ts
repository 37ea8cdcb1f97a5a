import { DATABASE_CHECKS } from "#event-store/diagnose.ts";
import { diagnosePostgres } from "#postgres/diagnose.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

/** Diagnoses a database with the default settings, apart from `env`. The findings are keyed by check. */
export async function diagnose(
  url: string,
  env: Readonly<Record<string, string>> = {},
): Promise<Record<string, Finding>> {
  const groups = ["database", "kafka", "search", "tail", "admin", "delivery", "outbox"] as const;
  const findings = await diagnosePostgres(
    loadConfig(groups, { WEIR_DATABASE_URL: url, WEIR_KAFKA_BROKERS: "kafka:9092", ...env }),
    DATABASE_CHECKS,
  );
  return Object.fromEntries(findings.map((finding) => [finding.check, finding]));
}
