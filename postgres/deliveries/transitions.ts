import { type DeliveryChange } from "#core/deliveries/change.ts";
import { type Attempt, type DeliveryProgress, type Transition } from "#core/deliveries/delivery.ts";

import { and, eq, inArray, isNotNull, sql } from "../db/drizzle.ts";
import { encodeArray } from "../db/binary-format.ts";
import { orm } from "../db/orm.ts";
import { replaceNul, truncateText } from "../persist/record-values.ts";
import { deliveries, queues } from "../schema/tables/deliveries.ts";
import { addChanges } from "./notices.ts";
import { releaseKeys } from "./ordering.ts";
import { type LockedQueue } from "./queue.ts";

/** An unfinished delivery, as it was read. */
export interface QueuedDelivery extends DeliveryProgress {
  readonly id: bigint;
  readonly position: bigint;
  readonly orderKey: bigint | null;
  readonly source: string;
  readonly eventId: string;
}

/** The columns to select for a {@link QueuedDelivery}. */
export const QUEUED_DELIVERY = {
  id: deliveries.id,
  position: deliveries.position,
  orderKey: deliveries.orderKey,
  source: deliveries.source,
  eventId: deliveries.eventId,
  state: deliveries.state,
  attemptCount: deliveries.attemptCount,
  scheduleStart: deliveries.scheduleStart,
};

/** A delivery's next state, and the attempt that led to it. */
export interface DeliveryUpdate {
  readonly delivery: QueuedDelivery;
  readonly transition: Transition;
  readonly attempt?: Attempt | undefined;
}

const MAX_TEXT_BYTES = 4_096;

const UPDATE = `
update delivery.delivery
set state = new.state, attempt_count = new.attempt_count, failure_reason = new.failure_reason, leased_at = null,
  due_at = clock_timestamp() + new.delay_ms * interval '1 ms',
  finished_at = case when new.delay_ms is null then clock_timestamp() end
from unnest($1::int8[], $2::int8[], $3::int4[], $4::text[], $5::int4[], $6::text[], $7::int4[])
  as new (id, position, old_attempt_count, state, attempt_count, failure_reason, delay_ms)
where delivery.id = new.id and delivery.position = new.position and delivery.attempt_count = new.old_attempt_count
  and delivery.finished_at is null
returning delivery.id`;

const INSERT_ATTEMPTS = `
insert into delivery.attempt (delivery, time, duration_ms, outcome, http_status, response_preview, error, probe)
select * from unnest($1::int8[], $2::timestamptz[], $3::float8[], $4::text[], $5::int2[], $6::text[], $7::text[], $8::bool[])
on conflict do nothing`;

/**
 * Records attempts and moves deliveries to their next states. Every state change except {@link requeue} goes through
 * here. A delivery that was finished or requeued since it was read keeps its state, but its attempt is still recorded.
 * So the same updates can be applied again after a lost commit.
 *
 * @returns the updates that changed a delivery.
 */
export async function applyUpdates(
  locked: LockedQueue,
  updates: readonly DeliveryUpdate[],
): Promise<readonly DeliveryUpdate[]> {
  if (updates.length === 0) return [];
  const column = <T>(valueOf: (update: DeliveryUpdate) => T): T[] => updates.map(valueOf);
  const { rows } = await locked.tx.query<{ id: string }>({
    text: UPDATE,
    values: [
      column(({ delivery }) => delivery.id),
      column(({ delivery }) => delivery.position),
      column(({ delivery }) => delivery.attemptCount),
      column(({ transition }) => transition.state),
      column(({ transition }) => transition.attemptCount),
      column(({ transition }) => transition.failureReason),
      column(({ transition }) => transition.delayMs),
    ],
  });
  const changed = new Set(rows.map(({ id }) => BigInt(id)));
  const applied = updates.filter(({ delivery }) => changed.has(delivery.id));
  await recordAttempts(locked, updates);
  await releaseKeys(
    locked,
    column(({ delivery }) => delivery.orderKey),
  );
  await addChanges(
    locked.tx,
    applied.map((update) => toChange(locked, update)),
  );
  return applied;
}

/** Ends unfinished deliveries without an attempt. Returns how many it changed. */
export async function finish(
  locked: LockedQueue,
  unfinished: readonly QueuedDelivery[],
  end: Pick<Transition, "failureReason"> & { readonly state: "FAILED" | "CANCELLED" | "COALESCED" },
): Promise<number> {
  const updates = unfinished.map((delivery) => ({
    delivery,
    transition: { ...end, attemptCount: delivery.attemptCount },
  }));
  return (await applyUpdates(locked, updates)).length;
}

/** Puts finished deliveries at the end of the queue, in their previous order, with a fresh schedule. Returns how many. */
export async function requeue({ tx, subscription }: LockedQueue, ids: readonly bigint[]): Promise<number> {
  const finished = orm(tx)
    .select({ id: deliveries.id })
    .from(deliveries)
    .where(
      and(
        inArray(deliveries.id, [...ids]),
        eq(deliveries.subscription, subscription.key),
        isNotNull(deliveries.finishedAt),
      ),
    )
    .orderBy(deliveries.position);
  // An update visits rows in any order, so the positions are drawn from an ordered array.
  const renumbered = sql`(select id, nextval('delivery.position') as position from unnest(array${finished}) as id) as new`;
  const rows = await orm(tx)
    .update(deliveries)
    .set({
      position: sql`new.position`,
      state: "PENDING",
      failureReason: null,
      scheduleStart: sql`${deliveries.attemptCount}`,
      queuedAt: sql`now()`,
      dueAt: sql`now()`,
      finishedAt: null,
    })
    .from(renumbered)
    .where(sql`${deliveries.id} = new.id`)
    .returning({ id: deliveries.id });
  return rows.length;
}

async function recordAttempts(locked: LockedQueue, updates: readonly DeliveryUpdate[]): Promise<void> {
  const made = updates.flatMap(({ delivery, attempt }) => (attempt ? [{ ...attempt, id: delivery.id }] : []));
  if (made.length === 0) return;
  const column = <T>(valueOf: (attempt: (typeof made)[number]) => T): T[] => made.map(valueOf);
  const times = column(({ time }) => time);
  const previews = column(({ responsePreview }) => storable(responsePreview));
  const errors = column(({ error }) => storable(error));
  await locked.tx.query({
    name: "deliveries.insert-attempts",
    text: INSERT_ATTEMPTS,
    values: [
      column(({ id }) => id),
      encodeArray("timestamptz", times),
      column(({ durationMs }) => durationMs),
      column(({ outcome }) => outcome),
      column(({ httpStatus }) => httpStatus),
      encodeArray("text", previews),
      encodeArray("text", errors),
      column(({ probe }) => probe),
    ],
  });

  const lastSuccess = made.findLastIndex(({ outcome }) => outcome === "SUCCEEDED");
  const earlier = lastSuccess === -1 ? locked.queue.failingSince : null;
  await orm(locked.tx)
    .update(queues)
    .set({
      failingSince: earlier ?? made[lastSuccess + 1]?.time ?? null,
      ...(lastSuccess !== -1 && { lastSuccessAt: sql`now()` }),
    })
    .where(eq(queues.id, locked.subscription.key));
}

function storable(text: string | undefined): string | undefined {
  return text ? truncateText(replaceNul(text), MAX_TEXT_BYTES) : undefined;
}

function toChange(
  { subscription }: LockedQueue,
  { delivery, transition, attempt }: DeliveryUpdate,
): DeliveryChange {
  return {
    subscription: subscription.id,
    delivery: String(delivery.id),
    source: delivery.source,
    eventId: delivery.eventId,
    previousState: delivery.state,
    ...transition,
    attempt: attempt && {
      time: Number(attempt.time / 1_000n),
      durationMs: attempt.durationMs,
      outcome: attempt.outcome,
      httpStatus: attempt.httpStatus,
      error: storable(attempt.error),
      probe: attempt.probe,
    },
  };
}
