import { randomBytes } from "node:crypto";

import { and, eq, inArray, isNull, or, type SQL, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { IS_HELD } from "../restores/hold.ts";
import { apiKeys } from "../schema/tables/keys.ts";
import { tenants, viewerKeys } from "../schema/tables/tenants.ts";
import { lockTenants } from "./tenants.ts";
import { type FoundToken } from "./tokens.ts";

/** A key that signs viewer tokens. */
export type ViewerKey = typeof viewerKeys.$inferSelect;

/** Whose tokens a key signs: a tenant's, or without a tenant, those of one stored API key, or of all other credentials. */
export type KeyOwner = Pick<ViewerKey, "tenant" | "apiKeyHash">;

/** A key with its tenant, if it has one. */
export interface FoundViewerKey extends Pick<FoundToken, "isHeld"> {
  readonly tenant: FoundToken["tenant"] | null;
  readonly key: ViewerKey;
}

/** Keys are replaced, so that whoever gets hold of an old backup cannot sign with it. */
const SIGNS_FOR = "1 hour";
/** Also covers the lifetime of the key's last token, and an hour by which clocks may differ. */
const VERIFIES_FOR = "3 hours";

/** Each new key removes more than one old one, so the table needs no other maintenance. */
const REMOVE_EXPIRED = `delete from admin.viewer_key where id in (
  select id from admin.viewer_key where created_at < now() - interval '${VERIFIES_FOR}'
  order by created_at limit 20 * $1 for update skip locked)`;

/** SQL: the key is younger than `age`, and than the last restore, which may have brought back a revoked one. */
function isValid(age: string): SQL {
  return sql`${viewerKeys.createdAt} > greatest(now() - ${age}::interval, (select max(held_at) from admin.restore))`;
}

function tenantsAmong(owners: readonly KeyOwner[]): string[] {
  return owners.flatMap(({ tenant }) => tenant ?? []);
}

/** Returns at least the keys that may sign the next viewer tokens of these owners. An owner can have none, or several. */
export function findSigningKeys(db: Database, owners: readonly KeyOwner[]): Promise<readonly ViewerKey[]> {
  const ofTenants = inArray(viewerKeys.tenant, tenantsAmong(owners));
  return ormRead(db)
    .select()
    .from(viewerKeys)
    .where(and(or(ofTenants, isNull(viewerKeys.tenant)), isValid(SIGNS_FOR)));
}

/** Stores a new key for each of these distinct owners. Their other keys stay valid. */
export function createSigningKeys(db: Database, owners: readonly KeyOwner[]): Promise<readonly ViewerKey[]> {
  return transaction(db, async (tx) => {
    const ids = tenantsAmong(owners);
    if (ids.length > 0) await lockTenants(tx, ids);
    await tx.query({ text: REMOVE_EXPIRED, values: [owners.length] });
    return orm(tx)
      .insert(viewerKeys)
      .values(owners.map((owner) => ({ ...owner, secret: randomBytes(32) })))
      .returning();
  });
}

/** Returns the valid keys with these ids, which must be UUIDs. Deleting an API key makes its keys invalid. */
export function findViewerKeys(db: Database, ids: readonly string[]): Promise<readonly FoundViewerKey[]> {
  const hasOwner = or(
    isNull(viewerKeys.apiKeyHash),
    sql`${viewerKeys.apiKeyHash} in (select hash from ${apiKeys})`,
  );
  return ormRead(db)
    .select({ key: viewerKeys, tenant: tenants, isHeld: sql<boolean>`${sql.raw(IS_HELD)}` })
    .from(viewerKeys)
    .leftJoin(tenants, eq(tenants.id, viewerKeys.tenant))
    .where(and(inArray(viewerKeys.id, ids), isValid(VERIFIES_FOR), hasOwner));
}

/** Ends all viewer tokens that have no tenant. */
export async function deleteKeysWithoutTenant(db: Database): Promise<void> {
  await orm(db.pool).delete(viewerKeys).where(isNull(viewerKeys.tenant));
}
