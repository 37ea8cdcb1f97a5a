import { misconfigurationsOf, MISSING_KEY_REMEDY } from "#core/deliveries/misconfiguration.ts";
import { createKeyring } from "#destinations/keyring.ts";
import { type Database } from "#postgres/db/pool.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/push/workers.ts";
import { listSourceKeys } from "#postgres/sources/sources.ts";
import { listUsedKeys } from "#postgres/subscriptions/missing-keys.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

const NO_KEYS: Finding = {
  check: "Secret keys",
  status: "note",
  message: "WEIR_SECRET_KEYS is not set, so no webhook or webhook source can be created.",
  remedy: "Set it on every process to the same output of `openssl rand -base64 32`, and keep that key.",
};

/** Checks that these settings can decrypt the secrets of every webhook and source, and that the running workers' keys and clocks are right. */
export async function checkWebhooks({
  database,
  webhooks,
}: Pick<Config, "database" | "webhooks">): Promise<Finding[]> {
  await using db = openDoctorPool(database);
  const keys = webhooks.secretKeys ?? [];
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const findings = await Promise.all(
    [
      listUsedKeys(db).then((used) => checkKeys(used, keys, "webhook")),
      listSourceKeys(db).then((used) => checkKeys(used, keys, "source")),
      checkWorkers(db),
    ].map((check) => check.catch(() => [])),
  );
  const all = findings.flat();
  return keys.length > 0 || all.some(({ check }) => check === NO_KEYS.check) ? all : [NO_KEYS, ...all];
}

function checkKeys(
  used: readonly Uint8Array[],
  keys: readonly string[],
  owner: "webhook" | "source",
): Finding[] {
  const { check } = NO_KEYS;
  const { keyIds } = createKeyring(keys);
  if (used.length === 0) return [];
  if (used.every((id) => keyIds.some((own) => Buffer.compare(id, own) === 0)))
    return [{ check, status: "ok", message: `WEIR_SECRET_KEYS has the key of every ${owner}.` }];
  const message = `WEIR_SECRET_KEYS lacks a key that some ${owner}s need.`;
  const remedy =
    owner === "webhook"
      ? MISSING_KEY_REMEDY
      : "Give every server and worker the same WEIR_SECRET_KEYS. If a key is lost, rotate the secrets of the webhook sources that need it.";
  return [{ check, status: "problem", message, remedy }];
}

async function checkWorkers(db: Database): Promise<Finding[]> {
  const found = (await listDeliveryWorkers(db)).flatMap(misconfigurationsOf);
  return found.map(({ message, remedy }) => ({ check: "Workers", status: "problem", message, remedy }));
}
