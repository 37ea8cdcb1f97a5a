import { API_KEY_PREFIX, formatApiKeyName } from "#core/api-keys.ts";
import { DAY_MS } from "#core/time-units.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { isUndefinedObject } from "#postgres/db/errors.ts";
import { type KeyRow, type LoadedKey, loadKeys } from "#postgres/keys/keys.ts";
import { type Config, groupsInUse } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { silentLogger } from "#runtime/log.ts";

import { createKeyVerifier, FIRST_KEY } from "../../server/keys/verifier.ts";

const check = "API keys";
const SOON_MS = 14 * DAY_MS;

/** Whether a token is the admin key or has the form of an API key, even if it was copied with its "Bearer". */
export function isApiKey(token: string | undefined, admin: Config["admin"]): boolean {
  return token !== undefined && (token.includes(API_KEY_PREFIX) || token === admin.key);
}

/** Checks that somebody can call the server, and verifies the sample token unless it is for the JWT settings to judge. */
export async function checkApiKeys(
  { database, tenants, admin }: Pick<Config, "database" | "tenants" | "admin">,
  token: string | undefined,
): Promise<Finding[]> {
  if (tenants.tenantsOnly) return [];
  const hasJwt = groupsInUse(["jwt"]).length > 0;
  await using db = openDoctorPool(database);
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const keys = await loadKeys(db).catch((error: unknown) => (isUndefinedObject(error) ? [] : undefined));
  if (keys === undefined) return [];
  const isOurs = token !== undefined && (isApiKey(token, admin) || !hasJwt);
  const hasAdminKey = admin.key !== undefined;
  return [
    ...(hasAdminKey ? [{ check, status: "ok", message: "WEIR_ADMIN_KEY is set." } as const] : []),
    ...describeKeys(keys, hasJwt || hasAdminKey),
    ...(isOurs ? [await checkSampleKey(keys, token, admin.key)] : []),
  ];
}

function describeKeys(keys: readonly LoadedKey[], hasOtherTokens: boolean): Finding[] {
  const msLeft = ({ expiresAt }: KeyRow): number =>
    expiresAt === null ? Infinity : Number(expiresAt / 1_000n) - Date.now();
  const valid = keys.map(({ key }) => key).filter((key) => msLeft(key) > 0);
  if (valid.length === 0) {
    // Not a problem, because every new installation is like this until it has been migrated.
    const message = "Nobody can call the server, because there is no valid API key and no WEIR_JWT_ setting.";
    const remedy =
      keys.length === 0 ? FIRST_KEY : `Create a key with \`${weirCommand("keys create ID --local")}\`.`;
    return hasOtherTokens ? [] : [{ check, status: "note", message, remedy }];
  }
  const expiring = valid.filter((key) => msLeft(key) < SOON_MS).map(({ id }) => id);
  if (expiring.length === 0) return [{ check, status: "ok", message: `Valid keys: ${valid.length}.` }];
  const message = `These keys expire within two weeks: ${expiring.slice(0, 10).map(formatApiKeyName).join(", ")}${expiring.length > 10 ? " and more" : ""}.`;
  return [{ check, status: "note", message, remedy: "Give their users new keys." }];
}

async function checkSampleKey(
  keys: readonly LoadedKey[],
  token: string,
  adminKey: string | undefined,
): Promise<Finding> {
  const check = "Sample token";
  const load = () => Promise.resolve(keys);
  const verifier = createKeyVerifier({ load, onUse() {}, hasJwt: true, adminKey, log: silentLogger });
  // As for publishing, because another check reports the hold after a restore.
  const result = await verifier.authenticateOr(undefined)(`Bearer ${token}`, "events.write");
  if ("reason" in result) {
    const remedy = `Set WEIR_TOKEN to a key from \`${weirCommand("keys create")}\`, without "Bearer".`;
    return { check, status: "problem", message: result.message, remedy };
  }
  const message = `It is valid for ${result.principal}, with the scopes ${[...result.scopes].join(" ")}.`;
  return { check, status: "ok", message };
}
