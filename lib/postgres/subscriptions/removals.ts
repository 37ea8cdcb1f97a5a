import { type Database } from "../db/pool.ts";

// The lock keeps retention from removing a subscription between the select and the check of the foreign key.
const MARK = `
insert into delivery.removal
select key from delivery.subscription where tenant = $1 and deleted_at is not null for key share
on conflict do nothing`;

/**
 * Hides all that is left of a tenant's deleted subscriptions from whoever gets its id next. Workers then remove it, without
 * waiting for its retention period.
 */
export async function markForRemoval(db: Database, tenant: string): Promise<void> {
  await db.pool.query(MARK, [tenant]);
}
