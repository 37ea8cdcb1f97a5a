import { type DeliveryChange } from "#core/deliveries/change.ts";
import {
  type Attempt,
  type DeliveryState,
  type Ending,
  withoutReceiverText,
} from "#core/deliveries/delivery.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Tx } from "../db/tx.ts";
import { replaceNul, truncateText } from "../db/encoding/text.ts";
import { CHANGE } from "../schema/delivery-states.ts";
import { deliveries } from "../schema/tables/deliveries.ts";
import { startOf } from "../schema/queue-starts.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";
import { addChanges, addFailureEvents } from "../subscriptions/notices.ts";
import { trimAttempts } from "./attempt-history.ts";
import { recordFailures } from "./failures.ts";
import { HAS_HELD_KEY, passOnSchedules, unparkNext } from "./ordering.ts";
import { type DeliveryUpdate, type QueuedDelivery, type QueueUpdates } from "./updates.ts";
import { type QueueLock } from "../subscriptions/queue.ts";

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

/** How much of each text of an attempt is stored. */
export const MAX_TEXT_BYTES = 4_096;

const TRANSITIONS = bulkRows<DeliveryUpdate>({
  id: ["int8", ({ delivery }) => delivery.id],
  position: ["int8", ({ delivery }) => BigInt(delivery.position)],
  old_attempt_count: ["int4", ({ delivery }) => delivery.attemptCount],
  state: ["text", ({ transition }) => transition.state],
  attempt_count: ["int4", ({ transition }) => transition.attemptCount],
  failure_reason: ["text", ({ transition }) => transition.failureReason],
  delay_ms: ["float8", ({ transition }) => transition.delayMs],
  queued_at: ["timestamptz", ({ delivery }) => delivery.queuedAt],
  schedule_start: ["int4", ({ delivery }) => delivery.scheduleStart],
  suspicion: ["text", ({ suspicion }) => suspicion],
});

// Not prepared, because a join that was planned for a small table may read all of it.
const UPDATE = `${CHANGE.applyTransitions(`${TRANSITIONS.unnest} as given (${TRANSITIONS.names})`)}
returning delivery.id, delivery.subscription as key, delivery.state, ${HAS_HELD_KEY} as has_held_key`;

const ATTEMPTS = bulkRows<{ delivery: QueuedDelivery; attempt: Attempt }>({
  delivery: ["int8", ({ delivery }) => delivery.id],
  time: ["timestamptz", ({ attempt }) => attempt.time],
  duration_ms: ["float8", ({ attempt }) => attempt.durationMs],
  outcome: ["text", ({ attempt }) => attempt.outcome],
  http_status: ["int2", ({ attempt }) => attempt.httpStatus],
  response_preview: ["text", ({ attempt }) => storable(attempt.responsePreview)],
  error: ["text", ({ attempt }) => storable(attempt.error)],
  probe: ["bool", ({ attempt }) => attempt.probe],
  location: ["text", ({ attempt }) => storable(attempt.location)],
  consumer: ["text", ({ attempt }) => attempt.consumer],
  consumer_version: ["text", ({ attempt }) => attempt.consumerVersion],
  principal: ["text", ({ attempt }) => attempt.principal],
  skipped: ["bool", ({ attempt }) => attempt.skipped === true],
});

const HEALTH = bulkRows<{ key: number; hasSucceeded: boolean; failingSince: bigint | undefined }>(
  {
    key: ["int4", ({ key }) => key],
    has_succeeded: ["bool", ({ hasSucceeded }) => hasSucceeded],
    failing_since: ["timestamptz", ({ failingSince }) => failingSince],
  },
  { firstParameter: ATTEMPTS.nextParameter },
);

// A queue has been failing since the first attempt after its last success. During a long-running transaction, each update leaves a
// version of its row that every later lookup must read past. So a queue with a start notes a further success only every few seconds.
const RECORD_ATTEMPTS = `
with inserted as (
  insert into delivery.attempt (${ATTEMPTS.names}) select * from ${ATTEMPTS.unnest} on conflict do nothing
)
update delivery.queue
set failing_since = coalesce(case when not has_succeeded then queue.failing_since end, new.failing_since),
  last_success_at = case when has_succeeded then now() else last_success_at end
from ${HEALTH.unnest} as new (${HEALTH.names})
where subscription = any(${HEALTH.arrayOf("key")}) and subscription = new.key
  and (new.failing_since is null and queue.failing_since is null and last_success_at between now() - interval '5 s' and now()
    and ${startOf("new.key", "version")} is not null) is not true`;

/**
 * Records attempts and moves deliveries to their next states, with the same few statements for any number of queues.
 * `tx` must hold their locks. An attempt is recorded once, even if its transition no longer applies. So the same updates
 * can be applied again after a lost commit.
 *
 * @returns how many deliveries it changed.
 */
export async function applyToQueues(tx: Tx, queues: readonly QueueUpdates[]): Promise<number> {
  const all = queues.flatMap(({ subscription, updates }) =>
    updates.map((update) => ({ subscription, update })),
  );
  if (all.length === 0) return 0;
  const { rows } = await tx.query<{ id: string; key: number; state: DeliveryState; has_held_key: boolean }>({
    text: UPDATE,
    values: TRANSITIONS.values(all.map(({ update }) => update)),
  });
  const changed = new Set(rows.map(({ id }) => BigInt(id)));
  recordUpdates(tx, await reviseLateAttempts(tx, queues, changed), changed);
  addFailureEvents(
    tx,
    rows.filter(({ state }) => state === "FAILED"),
  );
  unparkNext(
    tx,
    all.flatMap(({ subscription: { key }, update: { delivery } }) =>
      delivery.orderKey === null ? [] : { key, orderKey: delivery.orderKey },
    ),
  );
  passOnSchedules(
    tx,
    rows.flatMap((row) => (row.has_held_key ? row.id : [])),
  );
  return changed.size;
}

/** Records the attempts and failures of updates, and notices of those that have `changed` their deliveries. */
export function recordUpdates(tx: Tx, queues: readonly QueueUpdates[], changed: ReadonlySet<bigint>): void {
  recordAttempts(tx, queues);
  trimAttempts(tx, queues);
  recordFailures(tx, queues, changed);
  addChanges(
    tx,
    queues.flatMap(({ subscription, updates }) =>
      updates
        .filter(({ delivery }) => changed.has(delivery.id))
        .map((update) => toChange(subscription.id, update)),
    ),
  );
}

/** {@link applyToQueues} for one queue. */
export function applyUpdates(
  { tx, subscription }: QueueLock,
  updates: readonly DeliveryUpdate[],
): Promise<number> {
  return applyToQueues(tx, [{ subscription, isPull: subscription.destination.kind === "pull", updates }]);
}

/** The update that ends an unfinished delivery without an attempt. */
export function endWithoutAttempt(delivery: QueuedDelivery, end: Ending): DeliveryUpdate {
  return { delivery, transition: { ...end, attemptCount: delivery.attemptCount } };
}

/** Ends unfinished deliveries without an attempt. Returns how many it changed. */
export function finish(
  locked: QueueLock,
  unfinished: readonly QueuedDelivery[],
  end: Ending,
): Promise<number> {
  return applyUpdates(
    locked,
    unfinished.map((delivery) => endWithoutAttempt(delivery, end)),
  );
}

const IS_VISIBLE = `subscription = $1 and not ${IS_PRIVATE}`;
const REQUEUE = CHANGE.requeue("$2::int8[]", IS_VISIBLE);
const STOP_CANCELLING = CHANGE.stopCancelling("$2::int8[]", IS_VISIBLE);
const REINSTATE = CHANGE.reinstate("$2::int8[]", IS_VISIBLE);

/**
 * Puts finished deliveries at the end of the queue, in the order given, with a fresh schedule and age. It leaves out deliveries
 * of erased events, and a tenant's deliveries of private types. Returns how many it queued.
 */
export async function requeue({ tx, subscription }: QueueLock, ids: readonly bigint[]): Promise<number> {
  const { rowCount } = await tx.query({ text: REQUEUE, values: [subscription.key, ids] });
  return rowCount ?? 0;
}

/** Like {@link requeue}, but each delivery keeps its age, and its place among those of its order key. */
export async function reinstate({ tx, subscription }: QueueLock, ids: readonly bigint[]): Promise<number> {
  const { rowCount } = await tx.query({ text: REINSTATE, values: [subscription.key, ids] });
  return rowCount ?? 0;
}

/** Undoes the cancellation of those of these deliveries that are still leased. Returns how many. */
export async function stopCancelling(
  { tx, subscription }: QueueLock,
  ids: readonly bigint[],
): Promise<number> {
  const { rowCount } = await tx.query({ text: STOP_CANCELLING, values: [subscription.key, ids] });
  return rowCount ?? 0;
}

/**
 * Checks the attempts whose update came too late to change the delivery. If the event was erased meanwhile, the attempt loses
 * what the receiver wrote. If the delivery is gone, the attempt is dropped, because a failover can give the id to another.
 */
async function reviseLateAttempts(
  tx: Tx,
  queues: readonly QueueUpdates[],
  changed: ReadonlySet<bigint>,
): Promise<readonly QueueUpdates[]> {
  const late = queues.flatMap(({ updates }) =>
    updates.flatMap(({ delivery, attempt }) => (attempt && !changed.has(delivery.id) ? delivery.id : [])),
  );
  if (late.length === 0) return queues;
  const { rows } = await tx.query<{
    id: string;
    key: number;
    source: string;
    event_id: string;
    is_erased: boolean;
  }>({
    text: "select id, subscription as key, source, event_id, is_erased from delivery.delivery where id = any($1::int8[])",
    values: [late],
  });
  const current = new Map(rows.map((row) => [BigInt(row.id), row]));
  return queues.map((queue) => ({
    ...queue,
    updates: queue.updates.flatMap((update) => {
      const { delivery, attempt } = update;
      if (attempt === undefined || changed.has(delivery.id)) return update;
      const row = current.get(delivery.id);
      if (
        row?.key !== queue.subscription.key ||
        row.source !== delivery.source ||
        row.event_id !== delivery.eventId
      )
        return [];
      return row.is_erased
        ? { ...update, attempt: withoutReceiverText(attempt, queue.isPull === true) }
        : update;
    }),
  }));
}

function recordAttempts(tx: Tx, queues: readonly QueueUpdates[]): void {
  const health = queues.flatMap(({ subscription: { key }, updates }) => {
    const attempts = updates.flatMap(({ attempt }) => attempt ?? []);
    const lastSuccess = attempts.findLastIndex(({ outcome }) => outcome === "SUCCEEDED");
    const failingSince = attempts[lastSuccess + 1]?.time;
    return attempts.length === 0 ? [] : { key, hasSucceeded: lastSuccess !== -1, failingSince };
  });
  if (health.length === 0) return;
  const made = queues.flatMap(({ updates }) =>
    updates.flatMap(({ delivery, attempt }) => (attempt ? { delivery, attempt } : [])),
  );
  tx.defer({
    // Prepared only for a single queue. With many, a plan that was made for a few would compare every queue with every other.
    ...(health.length === 1 && { name: "deliveries.record-attempts" }),
    text: RECORD_ATTEMPTS,
    values: [...ATTEMPTS.values(made), ...HEALTH.values(health)],
  });
}

function storable(text: string | undefined): string | undefined {
  return text ? truncateText(replaceNul(text), MAX_TEXT_BYTES) : undefined;
}

function toChange(subscription: string, { delivery, transition, attempt }: DeliveryUpdate): DeliveryChange {
  return {
    subscription,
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
