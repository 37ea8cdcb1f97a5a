import { misconfigurationsOf, MISSING_KEY_REMEDY } from "#core/deliveries/misconfiguration.ts";
import { createKeyring } from "#destinations/keyring.ts";
import { type Database } from "#postgres/db/pool.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/workers.ts";
import { listUsedKeys } from "#postgres/subscriptions/missing-keys.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

/** Checks that these settings can decrypt every webhook's secrets, and that the running workers' keys and clocks are right. */
export async function checkWebhooks({
  database,
  webhooks,
}: Pick<Config, "database" | "webhooks">): Promise<Finding[]> {
  await using db = openDoctorPool(database.url);
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const findings = await Promise.all(
    [checkKeys(db, webhooks.secretKeys ?? []), checkWorkers(db)].map((check) => check.catch(() => [])),
  );
  return findings.flat();
}

async function checkKeys(db: Database, keys: readonly string[]): Promise<Finding[]> {
  const check = "Secret keys";
  const { keyIds } = createKeyring(keys);
  const used = await listUsedKeys(db);
  if (used.length === 0) return [];
  if (used.every((id) => keyIds.some((own) => Buffer.compare(id, own) === 0)))
    return [{ check, status: "ok", message: "WEIR_SECRET_KEYS has the key of every webhook." }];
  const message = "WEIR_SECRET_KEYS lacks a key that some webhooks need.";
  return [{ check, status: "problem", message, remedy: MISSING_KEY_REMEDY }];
}

async function checkWorkers(db: Database): Promise<Finding[]> {
  const found = (await listDeliveryWorkers(db)).flatMap(misconfigurationsOf);
  return found.map(({ message, remedy }) => ({ check: "Workers", status: "problem", message, remedy }));
}
