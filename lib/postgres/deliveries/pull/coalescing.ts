import { type SQL, sql } from "../../db/drizzle.ts";
import { orm } from "../../db/orm.ts";
import { CHANGE, IS, IS_BACKING_OFF, unindexed } from "../../schema/delivery-states.ts";
import { deliveries } from "../../schema/tables/deliveries.ts";
import { type EventSource, readAsDue } from "../due.ts";
import { type DueDelivery } from "../gate.ts";
import { type QueueLock } from "../../subscriptions/queue.ts";
import { applyUpdates, finish, QUEUED_DELIVERY } from "../transitions.ts";

const MAX_COALESCED_AT_ONCE = 2_000;

const LATEST = `
select latest.* from unnest($2::uuid[]) as key, lateral (
  select id, attempt_count > 0 or ${IS.leased} or (not_before > now() or ${IS_BACKING_OFF}) is true as was_handed_out
  from delivery.delivery
  where subscription = $1 and coalesce_key = key and (finished_at is null or attempt_count > 0)
  order by stored_at desc, id desc limit 1
) as latest`;

const isReplacedBy = (ids: readonly bigint[]): SQL => sql`id = any(array(
  select earlier.id from delivery.delivery as later, lateral (
    select id from delivery.delivery
    where subscription = later.subscription and coalesce_key = later.coalesce_key and finished_at is null and leased_at is null
      and (stored_at, id) < (later.stored_at, later.id)
    order by stored_at, id
  ) as earlier where later.id = any(${sql.param(ids)}::int8[]) limit ${MAX_COALESCED_AT_ONCE}))`;

// Moves the replacing deliveries ($1) up to the earliest of the due ones ($2). Otherwise the latest delivery
// of a subject that changes often would always be at the end of a long queue, and never be handed out.
const MOVE_UP = CHANGE.bringForward(
  `array(select id from delivery.delivery where id = any($1::int8[]) and ${unindexed(`state = 'PENDING' and not ${IS_BACKING_OFF}`)})`,
  "(select min(due_at) from delivery.delivery where id = any($2::int8[]))",
);

/**
 * Ends the waiting deliveries that a later one with the same source and subject replaces, for the subjects in `due`. The later
 * one must have been handed out, or be eligible for that. A leased delivery is never ended. Returns those of `due` that have
 * no later one, and how many deliveries it ended.
 */
export async function coalesce(
  locked: QueueLock,
  store: EventSource,
  due: readonly DueDelivery[],
): Promise<{ readonly ready: readonly DueDelivery[]; readonly ended: number }> {
  const { tx, subscription } = locked;
  const keys = [...new Set(due.map(({ coalesceKey }) => coalesceKey))].filter((key) => key !== null);
  if (keys.length === 0) return { ready: due, ended: 0 };
  const { rows } = await tx.query<{ id: string; was_handed_out: boolean }>({
    text: LATEST,
    values: [subscription.key, keys],
  });
  const dueIds = new Set(due.map(({ id }) => id));
  const latest: bigint[] = [];
  const unchecked: bigint[] = [];
  for (const row of rows)
    (row.was_handed_out || dueIds.has(BigInt(row.id)) ? latest : unchecked).push(BigInt(row.id));
  const checked = await readAsDue(tx, store, subscription.key, unchecked);
  latest.push(...checked.ready.map(({ id }) => id));
  const replaced = await orm(tx).select(QUEUED_DELIVERY).from(deliveries).where(isReplacedBy(latest));
  if (replaced.length > 0) await tx.query({ text: MOVE_UP, values: [latest, [...dueIds]] });
  const ended =
    (await finish(locked, replaced, { state: "COALESCED" })) +
    (await applyUpdates(locked, checked.undeliverable));
  return { ready: due.filter(({ id, coalesceKey }) => coalesceKey === null || latest.includes(id)), ended };
}
