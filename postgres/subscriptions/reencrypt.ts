import { and, eq, ne, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";

/**
 * Rewrites the secrets whose ciphertext does not start with `keyId`.
 *
 * @param reencrypt returns undefined if it cannot decrypt them.
 */
export async function reencryptSecrets(
  db: Database,
  keyId: Uint8Array,
  reencrypt: (secrets: Uint8Array, subscriptionId: string) => Uint8Array | undefined,
): Promise<void> {
  const { key, id, secrets } = subscriptions;
  const stale = await orm(db.pool)
    .select({ key, id, secrets })
    .from(subscriptions)
    .where(ne(sql`substr(${secrets}, 1, ${keyId.length})`, keyId));
  for (const row of stale) {
    const next = reencrypt(row.secrets!, row.id);
    if (next === undefined) continue;
    // Unless they were changed meanwhile.
    await orm(db.pool)
      .update(subscriptions)
      .set({ secrets: next })
      .where(and(eq(key, row.key), eq(secrets, row.secrets!)));
  }
}
