import { occurredAt } from "#core/event-time.ts";

import { sql } from "../../db/drizzle.ts";
import { encodeTimestamptzs } from "../../db/encoding/binary-format.ts";
import { microsSql } from "../../db/encoding/columns.ts";
import { orm } from "../../db/orm.ts";
import { CHANGE, IS, IS_BACKING_OFF, unindexed } from "../../schema/delivery-states.ts";
import { deliveries } from "../../schema/tables/deliveries.ts";
import { type EventSource, readAsDue } from "../due.ts";
import { type DueDelivery } from "../gate.ts";
import { type QueueLock } from "../../subscriptions/queue.ts";
import { applyUpdates, finish, QUEUED_DELIVERY } from "../transitions.ts";

/** How many deliveries one statement examines for replacement. */
const MAX_EXAMINED = 2_000;
/** No index has both the order of storing and the dates, so a search that may find nothing ends after this many deliveries. */
const MAX_COMPARED = 100;

/** SQL: the deliveries of the subject `due.key` that are unfinished or were attempted, in the order of delivery_latest_idx. */
const ofSubject = (condition: string, direction: "asc" | "desc", limit: number): string => `(
  select id, stored_at, occurred_at, finished_at, leased_at,
    attempt_count > 0 or ${IS.leased} or (not_before > now() or ${IS_BACKING_OFF}) is true as was_handed_out
  from delivery.delivery
  where subscription = $1 and coalesce_key = due.key and (finished_at is null or attempt_count > 0) and ${condition}
  order by stored_at ${direction}, id ${direction} limit ${limit})`;

const FROM_DUE_ON = "(stored_at, id) >= (due.stored_at, due.id)";

// For each due delivery, finds the latest of its subject that is not dated earlier, which may be the delivery itself. That is
// nearly always the first row that it reads. The second branch runs only if a subject ends with many events with older dates.
const LATEST = `
select due.id as due, latest.id, was_handed_out, ${microsSql("latest.stored_at")} as stored_at, ${microsSql("latest.occurred_at")} as time
from unnest($2::int8[], $3::uuid[], $4::timestamptz[], $5::timestamptz[]) as due (id, key, stored_at, occurred_at), lateral (
  select * from (
    ${ofSubject(FROM_DUE_ON, "desc", MAX_COMPARED + 1)}
    union all
    (select * from ${ofSubject(FROM_DUE_ON, "asc", MAX_COMPARED + 1)} as next order by stored_at desc, id desc)
  ) as later where later.occurred_at >= due.occurred_at limit 1
) as latest`;

// Finds what else the latest deliveries ($5 to $7) replace: those from a due one up to its latest, and the unfinished ones just before
// the due one, such as a postponed delivery. Any that it misses are replaced when they are due themselves.
const REPLACED = `
select id from (
  select near.id, not ${IS.finished} and not ${IS.leased} and near.occurred_at <= latest_time as is_replaced
  from unnest($2::int8[], $3::uuid[], $4::timestamptz[], $5::int8[], $6::timestamptz[], $7::timestamptz[])
    as due (id, key, stored_at, latest_id, latest_stored_at, latest_time), lateral (
    select id, occurred_at, finished_at, leased_at from (
      select *, count(finished_at) over (order by stored_at desc, id desc rows unbounded preceding) as finished
      from ${ofSubject("(stored_at, id) < (due.stored_at, due.id)", "desc", MAX_COMPARED)} as earlier
    ) as counted where finished < 1
    union all
    select id, occurred_at, finished_at, leased_at
    from ${ofSubject(`due.id <> latest_id and ${FROM_DUE_ON} and (stored_at, id) < (latest_stored_at, latest_id)`, "asc", MAX_EXAMINED)} as following
  ) as near limit ${MAX_EXAMINED}
) as examined where is_replaced`;

// Moves the replacing deliveries ($1) up to the earliest of the due ones ($2). Otherwise the latest delivery
// of a subject that changes often would always be at the end of a long queue, and never be handed out.
const MOVE_UP = CHANGE.bringForward(
  `array(select id from delivery.delivery where id = any($1::int8[]) and ${unindexed(`state = 'PENDING' and not ${IS_BACKING_OFF}`)})`,
  "(select min(due_at) from delivery.delivery where id = any($2::int8[]))",
);

/**
 * Ends the waiting deliveries that a later one with the same source and subject replaces, for the subjects in `due`. The later
 * one must not be dated earlier, and must have been handed out or be eligible for that. A leased delivery is never ended. Returns
 * those of `due` that have no such later one, and how many deliveries it ended.
 */
export async function coalesce(
  locked: QueueLock,
  store: EventSource,
  due: readonly DueDelivery[],
): Promise<{ readonly ready: readonly DueDelivery[]; readonly ended: number }> {
  const { tx, subscription } = locked;
  const keyed = new Map(due.flatMap((each) => (each.coalesceKey === null ? [] : [[each.id, each]])));
  if (keyed.size === 0) return { ready: due, ended: 0 };
  const { rows } = await tx.query<
    Record<"due" | "id" | "stored_at" | "time", string> & { was_handed_out: boolean }
  >({
    name: "pull.latest",
    text: LATEST,
    values: [
      subscription.key,
      ...columnsOf([...keyed.values()]),
      encodeTimestamptzs(Array.from(keyed.values(), ({ stored }) => occurredAt(stored))),
    ],
  });
  const found = rows.map((row) => ({ ...row, due: BigInt(row.due), id: BigInt(row.id) }));
  const unchecked = new Set(
    found.flatMap(({ id, was_handed_out }) => (was_handed_out || keyed.has(id) ? [] : id)),
  );
  const checked = await readAsDue(tx, store, subscription.key, [...unchecked]);
  for (const { id } of checked.ready) unchecked.delete(id);
  const usable = found.filter(({ id }) => !unchecked.has(id));
  // Due deliveries with the same latest one need only one search.
  const latest = Array.from(Map.groupBy(usable, ({ id }) => id).values(), ([first]) => first!);
  const latestIds = latest.map(({ id }) => id);
  const others = await tx.query<{ id: string }>({
    name: "pull.replaced",
    text: REPLACED,
    values: [
      subscription.key,
      ...columnsOf(latest.map((row) => keyed.get(row.due)!)),
      latestIds,
      encodeTimestamptzs(latest.map((row) => BigInt(row.stored_at))),
      encodeTimestamptzs(latest.map((row) => BigInt(row.time))),
    ],
  });
  const replaced = [...outdatedOf(usable), ...others.rows.map(({ id }) => BigInt(id))];
  let ended = await applyUpdates(locked, checked.undeliverable);
  if (replaced.length > 0) {
    await tx.query({ text: MOVE_UP, values: [latestIds, due.map(({ id }) => id)] });
    const waiting = await orm(tx)
      .select(QUEUED_DELIVERY)
      .from(deliveries)
      .where(sql`id = any(${sql.param(replaced)}::int8[])`);
    ended += await finish(locked, waiting, { state: "COALESCED" });
  }
  const leftOut = new Set([...outdatedOf(found), ...replaced]);
  return { ready: due.filter(({ id }) => !leftOut.has(id)), ended };
}

function outdatedOf(found: readonly { readonly due: bigint; readonly id: bigint }[]): readonly bigint[] {
  return found.flatMap(({ due, id }) => (due === id ? [] : due));
}

/** The parameters $2 to $4 of {@link LATEST} and {@link REPLACED}. */
function columnsOf(due: readonly DueDelivery[]): readonly unknown[] {
  return [
    due.map(({ id }) => id),
    due.map(({ coalesceKey }) => coalesceKey),
    encodeTimestamptzs(due.map(({ storedAt }) => storedAt)),
  ];
}
