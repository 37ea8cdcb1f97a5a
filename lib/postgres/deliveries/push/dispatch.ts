import { type Circuit } from "#core/deliveries/circuit.ts";
import { withDelay } from "#core/deliveries/delivery.ts";
import { expireLateRetry } from "#core/deliveries/eligibility.ts";
import { type Lane } from "#core/deliveries/lane.ts";
import { type TenantLimits } from "#core/tenants/limits.ts";

import { type Tx } from "../../db/tx.ts";
import { type EventSource } from "../due.ts";
import { EXPIRY_BATCH, findTooOld, isExpiry } from "../expiry.ts";
import { IS_LEASED, leaseEnd, leaseParameters, type QueueLease } from "./leases.ts";
import { parkBlocked } from "../ordering.ts";
import { paceRetries } from "./pacing.ts";
import { type QueuePosition } from "../position.ts";
import { applyToQueues } from "../transitions.ts";
import { type DeliveryUpdate, type QueueUpdates } from "../updates.ts";

/** What a webhook's responses have shown. */
export interface HealthReport {
  /** The revision under which the rest was observed. It is ignored if the subscription has changed since. */
  readonly revision: number;
  readonly circuit: Circuit;
  readonly lane: Lane;
  /** The last failure, if the circuit is not closed. */
  readonly failure?: string | undefined;
  /** Why the subscription must be disabled, if it must. */
  readonly disable?: string | undefined;
}

/** An update, with the revision of the subscription under which its request was sent. */
export interface SentUpdate extends DeliveryUpdate {
  readonly revision?: number;
}

/** What a dispatcher has to record. */
export interface DispatchReport {
  readonly lease: QueueLease;
  readonly updates: readonly SentUpdate[];
  readonly health?: HealthReport | undefined;
  /** Where in the queue to start parking the deliveries that wait for another of their order key. See ordering.ts. */
  readonly parkFrom?: QueuePosition | undefined;
  /** Gives up the lease. Otherwise it is renewed. */
  readonly release: boolean;
}

export interface RecordOptions {
  readonly store: EventSource;
  readonly leaseMs: number;
  /** Waits for queue locks instead of skipping locked queues. Use it for one report at a time, or it can deadlock. */
  readonly wait: boolean;
  /** The limits of a tenant that has none of its own. */
  readonly tenantLimits: TenantLimits;
}

/** A queue whose lock the transaction holds. */
interface Locked {
  readonly key: number;
  readonly id: string;
  readonly revision: number;
  readonly circuit: Circuit | null;
  readonly maxAgeMs: number | null;
  /** When the lock was taken, in milliseconds since 1970. */
  readonly now: number;
}

/** A report that was recorded. */
export interface RecordedDispatch {
  /** The subscription and its circuit as they were before the report was recorded. */
  readonly subscription: Locked;
  /** Absent if the subscription has changed since it was observed. */
  readonly health: HealthReport | undefined;
}

const LOCK = `select subscription as key from delivery.queue where ${IS_LEASED} for no key update`;

// A separate statement, because a join would return the subscriptions as they were before the locks were taken.
const READ_LOCKED = `
select key, id, revision, (select circuit from delivery.queue where subscription = key),
  (retry ->> 'maxAgeMs')::float8 as "maxAgeMs", date_part('epoch', statement_timestamp()) * 1000 as now
from delivery.subscription where key = any((select $1::int4[])::int4[])`;

// Not prepared: a join that was planned for a few queues would compare every queue with every report.
const UPDATE_QUEUES = `
update delivery.queue
set circuit = coalesce(new.circuit, queue.circuit), lane = coalesce(new.lane, queue.lane),
  owner = case when not release then owner end, lease_until = case when not release then ${leaseEnd("$5")} end
from unnest($1::int4[], $2::jsonb[], $3::text[], $4::bool[]) as new (key, circuit, lane, release)
where subscription = new.key`;

/**
 * Records the attempts and health of several subscriptions. It is safe to repeat. It leaves out a report whose lease is
 * lost or whose queue it skips, and returns the others.
 */
export async function recordDispatches(
  tx: Tx,
  reports: readonly DispatchReport[],
  { store, leaseMs, wait, tenantLimits }: RecordOptions,
): Promise<readonly RecordedDispatch[]> {
  const locked = await lockLeased(tx, reports, wait);
  const leased = reports.flatMap((report) => {
    const queue = locked.get(report.lease.id);
    if (queue === undefined) return [];
    const health = report.health?.revision === queue.revision ? report.health : undefined;
    const updates = report.updates.map((update) => dueIfOutdated(update, queue.revision));
    return { ...report, subscription: queue, health, updates };
  });
  if (leased.length === 0) return [];

  const paced = await paceRetries(tx, leased, tenantLimits);
  await applyToQueues(
    tx,
    paced.map(({ subscription, updates }) => ({
      subscription,
      updates: withinMaxAge(updates, subscription),
    })),
  );
  const expiringKey = await expireBlocked(tx, store, leased);
  parkBlocked(
    tx,
    leased.flatMap(({ lease: { id: key }, parkFrom: from }) =>
      from && key !== expiringKey ? { key, from } : [],
    ),
  );
  tx.defer({
    text: UPDATE_QUEUES,
    values: [
      leased.map(({ lease }) => lease.id),
      leased.map(({ health }) => health?.circuit),
      leased.map(({ health }) => health?.lane),
      leased.map(({ release }) => release),
      leaseMs,
    ],
  });
  return leased;
}

/**
 * A read finds only the first delivery of an order key too old. This expires a batch of the others, for at most one queue. If more
 * may follow, it returns the queue's key, because parking those would be wasted.
 */
async function expireBlocked(
  tx: Tx,
  store: EventSource,
  queues: readonly QueueUpdates[],
): Promise<number | undefined> {
  // A key's request is always for its first delivery, so a key whose first one has just expired has none.
  const idleKeysOf = ({ updates }: QueueUpdates): bigint[] =>
    updates.filter(isExpiry).flatMap(({ delivery }) => delivery.orderKey ?? []);
  const queue = queues.find((each) => idleKeysOf(each).length > 0);
  if (queue === undefined) return undefined;
  const { subscription } = queue;
  const updates = await findTooOld(tx, store, subscription.key, { idleKeys: idleKeysOf(queue) });
  return (await applyToQueues(tx, [{ subscription, updates }])) === EXPIRY_BATCH
    ? subscription.key
    : undefined;
}

/** A request that was in flight during a change, such as a new URL, must not make its delivery wait. */
function dueIfOutdated(update: SentUpdate, current: number): DeliveryUpdate {
  const { revision = current, transition } = update;
  return revision === current ? update : { ...update, transition: withDelay(transition, 0) };
}

function withinMaxAge(
  updates: readonly DeliveryUpdate[],
  { maxAgeMs, now }: Locked,
): readonly DeliveryUpdate[] {
  if (maxAgeMs === null) return updates;
  return updates.map((update) => {
    const { ageFrom = now, orderKey } = update.delivery;
    return {
      ...update,
      transition: expireLateRetry({ ageFrom, orderKey }, update.transition, { maxAgeMs, now }),
    };
  });
}

async function lockLeased(
  tx: Tx,
  reports: readonly DispatchReport[],
  wait: boolean,
): Promise<ReadonlyMap<number, Locked>> {
  const { rows: keys } = await tx.query<{ key: number }>({
    name: wait ? "deliveries.lock-leased" : "deliveries.try-lock-leased",
    text: wait ? LOCK : `${LOCK} skip locked`,
    values: leaseParameters(reports.map(({ lease }) => lease)),
  });
  const { rows } = await tx.query<Locked>({
    name: "deliveries.read-locked",
    text: READ_LOCKED,
    values: [keys.map(({ key }) => key)],
  });
  return new Map(rows.map((row) => [row.key, row]));
}
