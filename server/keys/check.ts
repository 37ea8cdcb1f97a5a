import { formatApiKeyName } from "#core/api-keys.ts";
import { DAY_MICROS, HOUR_MICROS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type KeyRow, loadKeys } from "#postgres/keys/keys.ts";

import { type StatusFinding, type Report } from "../status/finding.ts";

const NOTICE = 14n * DAY_MICROS;
const MIN_LIFETIME = 6n * DAY_MICROS;
/** A weekly job keeps its key in use. */
const UNUSED_AFTER = 8n * DAY_MICROS;
const MAX_LISTED = 20;

/** Warns of the keys in use that expire soonest. The warning outlasts the expiry, which resolves nothing. */
export async function checkKeys(database: Database, maxListed: number = MAX_LISTED): Promise<Report> {
  const keys = (await loadKeys(database)).map(({ key }) => key);
  const now = BigInt(Date.now()) * 1_000n;
  const all = keys
    .filter((key) => isDue(key, now) && !keys.some((other) => hasReplaced(other, key, now)))
    .toSorted((a, b) => Number(a.expiresAt! - b.expiresAt!) || a.id.localeCompare(b.id))
    .map(({ id, expiresAt }): StatusFinding => ({
      code: "KEY_EXPIRING",
      status: "warning",
      resource: formatApiKeyName(id),
      title: `API key ${id} ${expiresAt! > now ? "expires soon" : "has expired"}`,
      message: `It was used recently, and is rejected from ${new Date(Number(expiresAt! / 1_000n)).toISOString()}.`,
      remedy: "Give its users a new key.",
      actions: [{ purpose: "Once they use it", command: `weir keys delete ${id}`, kind: "DELETE" }],
      level: expiresAt! > now ? 0 : 1,
    }));
  return { findings: all.slice(0, maxListed), isComplete: all.length <= maxListed, summaries: [] };
}

function isDue({ createdAt, expiresAt, lastUsedAt }: KeyRow, now: bigint): boolean {
  if (expiresAt === null || lastUsedAt === null || now - lastUsedAt > UNUSED_AFTER) return false;
  const [lifetime, left] = [expiresAt - createdAt, expiresAt - now];
  return lifetime > MIN_LIFETIME && left < NOTICE && left < lifetime / 4n;
}

/** Equal scopes alone prove nothing, because many services have the same. The old key must also have fallen silent then. */
function hasReplaced(next: KeyRow, old: KeyRow, now: bigint): boolean {
  const lastUse = old.lastUsedAt!;
  return (
    next.createdAt > old.createdAt &&
    (next.lastUsedAt ?? 0n) > lastUse &&
    lastUse < next.createdAt + DAY_MICROS &&
    lastUse < now - HOUR_MICROS &&
    next.scopes.toSorted().join(" ") === old.scopes.toSorted().join(" ")
  );
}
