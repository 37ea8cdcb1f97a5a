import { type TenantLimit, type TenantLimits } from "#core/tenants/limits.ts";

import { eq, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { tenants } from "../schema/tables/tenants.ts";
import { resetBudget } from "./budget.ts";

/** A tenant with its own limits and its counts. */
export interface TenantView extends Readonly<typeof tenants.$inferSelect> {
  readonly subscriptionCount: number;
  readonly tokenCount: number;
}

/** What to change in a tenant. A limit of null returns to its default. */
export interface TenantChanges {
  readonly displayName?: string;
  readonly limits: Readonly<Partial<Record<TenantLimit, number | null>>>;
}

/** SQL: the view of each tenant whose id `ids` selects. */
function viewsOf(ids: string): string {
  return `select id, coalesce(display_name, '') as "displayName", coalesce(limits, '{}') as limits,
      (select count(*)::int from delivery.subscription where tenant = page.id and deleted_at is null) as "subscriptionCount",
      (select count(*)::int from admin.tenant_token where tenant = page.id and expires_at > now()) as "tokenCount"
    from (${ids}) page (id) left join admin.tenant using (id) order by id`;
}

/** Returns a tenant. One that nothing refers to has no display name, limits, subscriptions or tokens. */
export async function getTenant(db: Database, id: string, signal?: AbortSignal): Promise<TenantView> {
  const text = viewsOf(`select $1::text collate "C"`);
  const [view] = await read<TenantView>(db, { text, values: [id] }, signal);
  return view!;
}

/**
 * Lists the tenants after `after` that have a row or a subscription, in byte order.
 *
 * @param page.containing is sought in the id and the display name, without the case of ASCII letters.
 */
export function listTenants(
  db: Database,
  page: { readonly after: string; readonly containing: string; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly TenantView[]> {
  const contains = (column: string): string => `strpos(lower(${column}), lower($2 collate "C")) > 0`;
  const text = viewsOf(`
    (select id from admin.tenant where id > $1 and (${contains("id")} or ${contains("display_name")}) order by 1 limit $3)
    union
    (select distinct tenant from delivery.subscription
      where tenant > $1 and deleted_at is null and ${contains("tenant")} order by 1 limit $3)
    order by 1 limit $3`);
  return read<TenantView>(db, { text, values: [page.after, page.containing, page.limit] }, signal);
}

/** Returns the limits that are set for a tenant. */
export async function findOwnLimits(
  db: Database,
  id: string,
  signal?: AbortSignal,
): Promise<Partial<TenantLimits>> {
  const [row] = await ormRead(db, signal).select().from(tenants).where(eq(tenants.id, id));
  return row?.limits ?? {};
}

/** Gives each of these distinct tenants a row if it has none, and keeps it from being deleted until `tx` ends. */
export async function lockTenants(tx: Tx, ids: readonly string[]): Promise<void> {
  await orm(tx)
    .insert(tenants)
    .values(ids.toSorted().map((id) => ({ id })))
    .onConflictDoUpdate({ target: tenants.id, set: { id: sql`excluded.id` } });
}

/** Changes a tenant, and gives it a row if it has none. Returns its settings before the change. */
export async function updateTenant(
  db: Database,
  id: string,
  changes: TenantChanges,
): Promise<typeof tenants.$inferSelect> {
  const before = await transaction(db, async (tx) => {
    await lockTenants(tx, [id]);
    const [row] = await orm(tx).select().from(tenants).where(eq(tenants.id, id));
    const limits = sql`jsonb_strip_nulls(${tenants.limits} || ${JSON.stringify(changes.limits)}::jsonb)`;
    await orm(tx)
      .update(tenants)
      .set({ ...changes, limits })
      .where(eq(tenants.id, id));
    return row!;
  });
  // The wait was worked out at the old rate.
  if (changes.limits.requestsPerSecond !== undefined) await resetBudget(db.pool, id);
  return before;
}

/** Deletes a tenant's row, its tokens, its viewer keys and its budget. */
export async function deleteTenant(db: Database, id: string): Promise<void> {
  await orm(db.pool).delete(tenants).where(eq(tenants.id, id));
  await resetBudget(db.pool, id);
}

/** Returns the ids of all of a tenant's subscriptions. */
export async function listSubscriptionIds(db: Database, tenant: string): Promise<readonly string[]> {
  const text = "select id from delivery.subscription where tenant = $1 and deleted_at is null";
  return (await read<{ id: string }>(db, { text, values: [tenant] })).map(({ id }) => id);
}
