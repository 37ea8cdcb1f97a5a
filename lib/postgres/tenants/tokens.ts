import { and, desc, eq, gt, inArray, lt, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { IS_HELD } from "../restores/hold.ts";
import { tenants, tenantTokens } from "../schema/tables/tenants.ts";
import { lockTenants } from "./tenants.ts";

/** A stored tenant token. Times are in microseconds since 1970. */
export type TokenRow = typeof tenantTokens.$inferSelect;

/** A token with its tenant. */
export interface FoundToken {
  readonly token: TokenRow;
  readonly tenant: typeof tenants.$inferSelect;
  /** The database is on hold after a restore, so the token may have been revoked. */
  readonly isHeld: boolean;
}

/**
 * Each new token removes more than one old one, so the table needs no other maintenance. Expired tokens are kept for a
 * week, so that their bearers learn why they stopped working.
 */
const REMOVE_EXPIRED = `delete from admin.tenant_token where (tenant, id) in (
  select tenant, id from admin.tenant_token where expires_at < now() - interval '7 days'
  order by expires_at limit 20 for update skip locked)`;

/** Stores a token, and a row for its tenant if there is none. */
export function createToken(db: Database, values: Omit<TokenRow, "id">): Promise<TokenRow> {
  return transaction(db, async (tx) => {
    await lockTenants(tx, [values.tenant]);
    const [row] = await orm(tx).insert(tenantTokens).values(values).returning();
    await tx.query({ text: REMOVE_EXPIRED });
    return row!;
  });
}

/** Returns the tokens with these hashes, including expired ones. */
export function findTokens(db: Database, hashes: readonly Uint8Array[]): Promise<readonly FoundToken[]> {
  return ormRead(db)
    .select({ token: tenantTokens, tenant: tenants, isHeld: sql<boolean>`${sql.raw(IS_HELD)}` })
    .from(tenantTokens)
    .innerJoin(tenants, eq(tenants.id, tenantTokens.tenant))
    .where(inArray(tenantTokens.hash, hashes));
}

/** Lists a tenant's tokens that have not expired, newest first. With `before`, only those with a lower id. */
export function listTokens(
  db: Database,
  tenant: string,
  { before, limit }: { readonly before: bigint | undefined; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly TokenRow[]> {
  return ormRead(db, signal)
    .select()
    .from(tenantTokens)
    .where(
      and(
        eq(tenantTokens.tenant, tenant),
        gt(tenantTokens.expiresAt, sql`now()`),
        before === undefined ? undefined : lt(tenantTokens.id, before),
      ),
    )
    .orderBy(desc(tenantTokens.id))
    .limit(limit);
}

/** Deletes a token and returns it, or undefined if there is none. */
export async function deleteToken(
  db: Database,
  { tenant, id }: Pick<TokenRow, "tenant" | "id">,
): Promise<TokenRow | undefined> {
  const [row] = await orm(db.pool)
    .delete(tenantTokens)
    .where(and(eq(tenantTokens.tenant, tenant), eq(tenantTokens.id, id)))
    .returning();
  return row;
}

const DELETE_ALL = `with deleted as (delete from admin.tenant_token where tenant = $1 returning expires_at),
  keys as (delete from admin.viewer_key where tenant = $1)
select count(*)::int from deleted where expires_at > now()`;

/** Deletes all of a tenant's tokens and viewer keys. Returns how many of the tokens had not expired. */
export async function deleteTokens(db: Database, tenant: string): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(DELETE_ALL, [tenant]);
  return rows[0]!.count;
}
