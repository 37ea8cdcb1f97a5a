import { alias, and, eq, inArray, isNull, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { type DueDelivery } from "./due.ts";
import { type LockedQueue } from "../subscriptions/queue.ts";
import { finish, QUEUED_DELIVERY } from "./transitions.ts";

const MAX_COALESCED_AT_ONCE = 2_000;

const LATEST = `
select latest.id from unnest($2::uuid[]) as key, lateral (
  select id from delivery.delivery
  where subscription = $1 and coalesce_key = key and (finished_at is null or attempt_count > 0)
  order by stored_at desc, id desc limit 1
) as latest`;

// Otherwise a subject that changes often would always be at the end of a long queue, and never be handed out.
const MOVE_UP = `
update delivery.delivery set due_at = least(due_at, (select min(due_at) from delivery.delivery where id = any($2::int8[])))
where id = any($1::int8[]) and state = 'PENDING' and due_at is not null and leased_at is null`;

/**
 * Ends the waiting deliveries that a later one with the same source and subject replaces, for the subjects in `due`.
 * The later one may wait too, or may have been handed out. A leased delivery is never ended. Returns those of `due` that are not replaced.
 */
export async function coalesce(
  locked: LockedQueue,
  due: readonly DueDelivery[],
): Promise<readonly DueDelivery[]> {
  const { tx, subscription } = locked;
  const keys = [...new Set(due.map(({ coalesceKey }) => coalesceKey))].filter((key) => key !== null);
  if (keys.length === 0) return due;
  const { rows } = await tx.query<{ id: string }>({ text: LATEST, values: [subscription.key, keys] });
  const latest = rows.map(({ id }) => BigInt(id));
  const later = alias(deliveries, "later");
  const replaced = await orm(tx)
    .select(QUEUED_DELIVERY)
    .from(deliveries)
    .innerJoin(later, eq(later.coalesceKey, deliveries.coalesceKey))
    .where(
      and(
        eq(deliveries.subscription, subscription.key),
        inArray(later.id, latest),
        isNull(deliveries.finishedAt),
        isNull(deliveries.leasedAt),
        sql`(${deliveries.storedAt}, ${deliveries.id}) < (${later.storedAt}, ${later.id})`,
      ),
    )
    .limit(MAX_COALESCED_AT_ONCE);
  if (replaced.length > 0) await tx.query({ text: MOVE_UP, values: [latest, due.map(({ id }) => id)] });
  await finish(locked, replaced, { state: "COALESCED" });
  return due.filter(({ id, coalesceKey }) => coalesceKey === null || latest.includes(id));
}
