import { BYTES_PER_REQUEST, DEFAULT_TENANT_LIMITS, type TenantLimits } from "#core/tenants/limits.ts";

import { eq, type SQL, sql } from "../db/drizzle.ts";
import { orm, type Queryable } from "../db/orm.ts";
import { type Tx } from "../db/tx.ts";
import { tenantBudgets } from "../schema/tables/tenants.ts";

// A server can reject a call that would write too much. Recoveries and webhook retries have no caller to reject, and any
// worker can run them, so they wait instead, on a token bucket that is in the database.

/** How much of its rate a tenant can use at once. */
const BURST = "10 minutes";
/** Nothing waits longer, however much was written. */
const MAX_WAIT = "1 day";

// A limit below the default is meant for calls: a tenant that is locked out still gets its webhooks.
const SPEND = `
insert into admin.tenant_budget as stored (tenant, spent_until)
select spent.tenant, now() - interval '${BURST}' + interval '1 s' * bytes / ${BYTES_PER_REQUEST} / greatest(
  coalesce((select (limits ->> 'requestsPerSecond')::int from admin.tenant where id = spent.tenant), $3),
  ${DEFAULT_TENANT_LIMITS.requestsPerSecond})
from unnest($1::text[], $2::float8[]) as spent (tenant, bytes) order by 1
on conflict (tenant) do update set spent_until = least(
  excluded.spent_until + greatest(stored.spent_until - (now() - interval '${BURST}'), '0'), now() + interval '${MAX_WAIT}')
returning tenant, greatest(0, ceil(date_part('epoch', spent_until - now()) * 1000)) as "waitMs"`;

/**
 * Takes bytes from the budgets of tenants, and locks those until `tx` ends. Take queue locks first.
 *
 * @returns for each tenant, the milliseconds until it may write more.
 */
export async function spendBudgets(
  tx: Tx,
  bytes: ReadonlyMap<string, number>,
  defaults: TenantLimits,
): Promise<ReadonlyMap<string, number>> {
  if (bytes.size === 0) return new Map();
  const { rows } = await tx.query<{ tenant: string; waitMs: number }>({
    text: SPEND,
    values: [[...bytes.keys()], [...bytes.values()], defaults.requestsPerSecond],
  });
  return new Map(rows.map(({ tenant, waitMs }) => [tenant, waitMs]));
}

/** SQL: the recoveries and retries of this tenant must wait. False for null, which is the operator. */
export function isOverBudget(tenant: SQL): SQL<boolean> {
  return sql`exists (select from admin.tenant_budget as budget where budget.tenant = ${tenant} and spent_until > now())`;
}

/** Gives a tenant its whole budget again. */
export async function resetBudget(db: Queryable, tenant: string): Promise<void> {
  await orm(db).delete(tenantBudgets).where(eq(tenantBudgets.tenant, tenant));
}
