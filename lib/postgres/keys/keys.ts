import { count, eq, gt, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { predatesHold } from "../restores/hold.ts";
import { apiKeys } from "../schema/tables/keys.ts";

/** A stored API key. Times are in microseconds since 1970. */
export type KeyRow = typeof apiKeys.$inferSelect;

/** What the creator of a key decides. */
export type NewKey = Omit<KeyRow, "createdAt" | "lastUsedAt">;

/** A key as a server keeps it. */
export interface LoadedKey {
  readonly key: KeyRow;
  /** It came from a backup, and the database is still on hold, so it may have been deleted since. */
  readonly isHeld: boolean;
}

/** The most keys of an installation. Every server keeps all of them in memory. */
export const MAX_KEYS = 1_000;

/** Stores a key, unless its id is taken or there are {@link MAX_KEYS}. */
export function createKey(db: Database, values: NewKey): Promise<KeyRow | "exists" | "limit"> {
  return transaction(db, async (tx) => {
    await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.api_key'))" });
    const [existing] = await orm(tx).select({ count: count() }).from(apiKeys);
    if (existing!.count >= MAX_KEYS) return "limit";
    const [row] = await orm(tx).insert(apiKeys).values(values).onConflictDoNothing().returning();
    return row ?? "exists";
  });
}

/** Returns every key, including expired ones. */
export function loadKeys(db: Database): Promise<readonly LoadedKey[]> {
  return ormRead(db)
    .select({ key: apiKeys, isHeld: sql<boolean>`${sql.raw(predatesHold("api_key.created_at"))}` })
    .from(apiKeys);
}

/** Lists the keys whose ids follow `after`, including expired ones. */
export function listKeys(
  db: Database,
  { after, limit }: { readonly after: string; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly KeyRow[]> {
  return ormRead(db, signal)
    .select()
    .from(apiKeys)
    .where(gt(apiKeys.id, after))
    .orderBy(apiKeys.id)
    .limit(limit);
}

/** Deletes a key and returns it, or undefined if there is none. */
export async function deleteKey(db: Database, id: string): Promise<KeyRow | undefined> {
  const [row] = await orm(db.pool).delete(apiKeys).where(eq(apiKeys.id, id)).returning();
  return row;
}

// A locked row is being deleted, or another server is saving a use of about the same time.
const SAVE_USES = `
update admin.api_key set last_used_at = due.time
from (
  select id, used.time from admin.api_key join unnest($1::bytea[], $2::timestamptz[]) as used (hash, time) using (hash)
  where last_used_at is null or last_used_at < used.time - interval '1 minute'
  for update of api_key skip locked
) as due
where api_key.id = due.id`;

/**
 * Saves when keys were last used, unless a use within the minute before is saved.
 *
 * @param uses epoch milliseconds, by the key's hash in hex. An id would also match a later key of the same name.
 */
export async function saveUses(db: Database, uses: ReadonlyMap<string, number>): Promise<void> {
  const hashes = [...uses.keys()].map((digest) => Buffer.from(digest, "hex"));
  await db.pool.query(SAVE_USES, [hashes, [...uses.values()].map((time) => new Date(time))]);
}
