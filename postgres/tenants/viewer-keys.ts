import { randomBytes } from "node:crypto";

import { and, eq, inArray, type SQL, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { IS_HELD } from "../restores/hold.ts";
import { tenants, viewerKeys } from "../schema/tables/tenants.ts";
import { lockTenants } from "./tenants.ts";
import { type FoundToken } from "./tokens.ts";

/** A key that signs the viewer tokens of one tenant. */
export type ViewerKey = typeof viewerKeys.$inferSelect;

/** A key with its tenant. */
export interface FoundViewerKey extends Omit<FoundToken, "token"> {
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

/** Returns the keys that may sign the next viewer tokens of these tenants. A tenant can have none, or several. */
export function findSigningKeys(db: Database, ids: readonly string[]): Promise<readonly ViewerKey[]> {
  return ormRead(db)
    .select()
    .from(viewerKeys)
    .where(and(inArray(viewerKeys.tenant, ids), isValid(SIGNS_FOR)));
}

/** Stores a new key for each of these distinct tenants. Their other keys stay valid. */
export function createSigningKeys(db: Database, ids: readonly string[]): Promise<readonly ViewerKey[]> {
  return transaction(db, async (tx) => {
    await lockTenants(tx, ids);
    await tx.query({ text: REMOVE_EXPIRED, values: [ids.length] });
    return orm(tx)
      .insert(viewerKeys)
      .values(ids.map((tenant) => ({ tenant, secret: randomBytes(32) })))
      .returning();
  });
}

/** Returns the valid keys with these ids, which must be UUIDs. */
export function findViewerKeys(db: Database, ids: readonly string[]): Promise<readonly FoundViewerKey[]> {
  return ormRead(db)
    .select({ key: viewerKeys, tenant: tenants, isHeld: sql<boolean>`${sql.raw(IS_HELD)}` })
    .from(viewerKeys)
    .innerJoin(tenants, eq(tenants.id, viewerKeys.tenant))
    .where(and(inArray(viewerKeys.id, ids), isValid(VERIFIES_FOR)));
}
