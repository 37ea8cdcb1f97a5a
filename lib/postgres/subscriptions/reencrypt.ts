import { and, eq, ne, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";
import { sources } from "../schema/tables/sources.ts";

const TABLES = { subscription: subscriptions, source: sources };

/** A kind of resource that has encrypted secrets. */
export type SecretsKind = keyof typeof TABLES;

/**
 * Rewrites the secrets of subscriptions and sources whose ciphertext does not start with `keyId`.
 *
 * @param reencrypt returns undefined if it cannot decrypt them.
 */
export async function reencryptSecrets(
  db: Database,
  keyId: Uint8Array,
  reencrypt: (secrets: Uint8Array, kind: SecretsKind, id: string) => Uint8Array | undefined,
): Promise<void> {
  for (const kind of Object.keys(TABLES) as SecretsKind[]) {
    const table = TABLES[kind];
    const { key, id, secrets } = table;
    const stale = await orm(db.pool)
      .select({ key, id, secrets })
      .from(table)
      .where(ne(sql`substr(${secrets}, 1, ${keyId.length})`, keyId));
    for (const row of stale) {
      const next = reencrypt(row.secrets!, kind, row.id);
      if (next === undefined) continue;
      // Unless they were changed meanwhile.
      await orm(db.pool)
        .update(table)
        .set({ secrets: next })
        .where(and(eq(key, row.key), eq(secrets, row.secrets!)));
    }
  }
}
