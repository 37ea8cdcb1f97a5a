import { type Circuit } from "#core/deliveries/circuit.ts";
import { type Lane } from "#core/deliveries/lane.ts";
import { type PushDestination, type PushSubscription } from "#core/subscriptions/subscription.ts";

import { microsSql } from "../../db/encoding/columns.ts";
import { eq } from "../../db/drizzle.ts";
import { type Lease } from "../../db/lease.ts";
import { orm } from "../../db/orm.ts";
import { type Database } from "../../db/pool.ts";
import { selectList } from "../../db/select-list.ts";
import { IS_HELD } from "../../restores/hold.ts";
import { deliveryWorkers, subscriptions } from "../../schema/tables/deliveries.ts";
import { EXPECTS_FOLLOW_UPS, IS_PUSH } from "../../schema/destination.ts";
import { waitEnd } from "../../schema/circuit.ts";
import { firstDueOf } from "../../schema/delivery-lookups.ts";
import { IS_IN_RANGE, QUEUE_RANGES } from "../../schema/queue-starts.ts";
import { UNANNOUNCED } from "../../subscriptions/failures.ts";
import { KEY_ID } from "../../subscriptions/missing-keys.ts";
import { unattempted } from "./probe.ts";
import { type QueuePosition } from "../position.ts";

// A worker leases a whole push subscription, so its in-flight count, rate and circuit are local to that worker. These
// are the leases of db/lease.ts, as prepared statements, because a quiet webhook needs one for every delivery.

/** A worker's lease on a subscription. Its id is the subscription's key. */
export type QueueLease = Lease<number>;

/** A subscription with the state that its dispatcher keeps. */
export interface DispatchState {
  readonly subscription: PushSubscription;
  readonly circuit: Circuit | null;
  readonly lane: Lane;
}

/** SQL: the end of a lease that starts now and lasts as many milliseconds as the parameter says. */
export function leaseEnd(parameter: string): string {
  return `(clock_timestamp() + ${parameter}::float8 * interval '1 ms')`;
}

/** SQL: whether the row `queue` is held under one of the leases whose keys and epochs are $1 and $2. */
export const IS_LEASED = `queue.subscription = any($1::int4[]) and queue.owner is not null
  and queue.epoch = ($2::int8[])[array_position($1::int4[], queue.subscription)]`;

/** The values of $1 and $2 for {@link IS_LEASED}. */
export function leaseParameters(leases: readonly QueueLease[]): [number[], bigint[]] {
  return [leases.map(({ id }) => id), leases.map(({ epoch }) => epoch)];
}

/** SQL: whether Weir sends the deliveries of a row of `subscription`. */
export const IS_SENDABLE = `deleted_at is null and state = 'ACTIVE' and ${IS_PUSH}
  and destination -> 'missingCredentials' is null and not ${IS_HELD}`;

/** SQL: whether a row of `subscription` has a maximum age, in the form that subscription_max_age_idx serves. */
export const HAS_MAX_AGE = "retry ? 'maxAgeMs' and deleted_at is null";

// $1 is the worker, $2 the length of a lease, and $3 the worker's time, by which circuits' waits are measured. A lease that
// outlasts a fresh one was written before the clock went back, so it counts as expired.
const IS_CLAIMABLE = `
  (owner = $1 or lease_until is null or lease_until not between clock_timestamp() and ${leaseEnd("$2")})
  and ${waitEnd("holdUntil", "$3::float8")} <= $3
  and (${waitEnd("retriesHeldUntil", "$3::float8")} <= $3 or (select true ${unattempted("queue.subscription")} limit 1))
  and (select ${IS_SENDABLE} from delivery.subscription where key = queue.subscription)`;

const SUBSCRIPTION_COLUMNS = selectList<PushSubscription>({
  key: subscriptions.key,
  id: subscriptions.id,
  tenant: subscriptions.tenant,
  uid: subscriptions.uid,
  revision: subscriptions.revision,
  description: subscriptions.description,
  filter: subscriptions.filter,
  ordered: subscriptions.ordered,
  retry: subscriptions.retry,
  delayMs: `${subscriptions.delayMs.name}::float8`,
  lateAfterMs: `${subscriptions.lateAfterMs.name}::float8`,
  expectEveryMs: `${subscriptions.expectEveryMs.name}::float8`,
  failureEvents: subscriptions.failureEvents,
  destination: subscriptions.destination,
  state: subscriptions.state,
  secrets: subscriptions.secrets,
});

type StateRow = PushSubscription & Omit<DispatchState, "subscription">;

/**
 * SQL: the recursive query `front`, with the first delivery of each queue. Each step jumps to the next subscription in
 * delivery_due_idx, so idle subscriptions cost nothing.
 */
export const QUEUE_FRONTS: string = `${QUEUE_RANGES}, front as (
  select first.*, end_key from queue_range, lateral (
    select subscription, due_at, position from delivery.delivery where due_at is not null and ${IS_IN_RANGE}
    order by subscription, due_at, position limit 1
  ) as first
  union all
  select next.*, end_key from front, lateral (
    select subscription, due_at, position from delivery.delivery
    where due_at is not null and subscription > front.subscription and subscription < end_key
    order by subscription, due_at, position limit 1
  ) as next
)`;

const SWEEP = `
with recursive ${QUEUE_FRONTS}, live as materialized (
  select name, key_ids from delivery.worker where alive_until > now()
)
select
  array(select name from live) as workers,
  coalesce(json_agg((
    select json_build_array(
      key, revision, ${microsSql("due_at")}::text, position::text, array(select name from live where ${KEY_ID} <> all(key_ids)))
    from delivery.subscription where key = front.subscription
  )), '[]') as due,
  exists (select from front where not (select ${EXPECTS_FOLLOW_UPS} from delivery.subscription where key = front.subscription))
    or exists (select from delivery.notice) or exists (select from delivery.removal)
    or exists (${UNANNOUNCED}) as "hasWork",
  exists (select from front) and exists (select from delivery.subscription where ${HAS_MAX_AGE}) as "mayExpire",
  date_part('epoch', statement_timestamp()) * 1000 as time,
  date_part('epoch', clock_timestamp() - statement_timestamp()) * 1000 as "elapsedMs"
from front
where due_at <= now()
  and (select owner = $1 or ${IS_CLAIMABLE} from delivery.queue where queue.subscription = front.subscription)`;

/** Who asks, and how long its leases last. */
export interface Claimant {
  readonly workerId: string;
  readonly leaseMs: number;
}

/** A queue that has a due delivery. */
export interface DueQueue {
  readonly key: number;
  readonly revision: number;
  /** Its first due delivery. */
  readonly front: QueuePosition;
  /** The live workers that lack the key to its secrets. */
  readonly lackingKey: readonly string[];
}

/** What a pass over all unfinished work found. */
export interface Sweep {
  /** The live workers that divide the webhooks among themselves. */
  readonly workers: readonly string[];
  /** The due queues that the worker holds or could claim. */
  readonly due: readonly DueQueue[];
  /**
   * Whether any delivery is unfinished, due or not, or a notice or a deleted tenant's subscription waits for a worker. Expectations do
   * not count, because some of their deliveries nearly always wait for a deadline.
   */
  readonly hasWork: boolean;
  /** Some delivery is unfinished, and some subscription has a maximum age. */
  readonly mayExpire: boolean;
  /** PostgreSQL's time, in milliseconds since 1970. */
  readonly time: number;
  /** How long PostgreSQL worked on it. */
  readonly elapsedMs: number;
}

type DueRow = [key: number, revision: number, time: string, position: string, lackingKey: string[]];

/** Looks at the front of every queue that has unfinished deliveries. */
export async function sweepQueues(db: Database, { workerId, leaseMs }: Claimant): Promise<Sweep> {
  const { rows } = await db.pool.query<Omit<Sweep, "due"> & { due: DueRow[] }>({
    name: "deliveries.sweep",
    text: SWEEP,
    values: [workerId, leaseMs, Date.now()],
  });
  const due = rows[0]!.due.map(([key, revision, time, position, lackingKey]) => ({
    key,
    revision,
    lackingKey,
    front: { time: BigInt(time), position: BigInt(position) },
  }));
  return { ...rows[0]!, due };
}

const CLAIM = `
with claimed as (
  update delivery.queue set owner = $1, epoch = epoch + 1, lease_until = ${leaseEnd("$2")}
  where subscription = any(array(
    select subscription from delivery.queue
    where subscription = any((select $4::int4[])::int4[]) and ${IS_CLAIMABLE} and ${firstDueOf("queue.subscription")} <= now()
    for no key update skip locked))
  returning subscription, epoch, circuit, lane, last_success_at
)
select epoch, circuit, lane, date_part('epoch', now() - last_success_at) * 1000 as "quietMs", found.* from claimed, lateral (
  select ${SUBSCRIPTION_COLUMNS} from delivery.subscription where key = claimed.subscription offset 0
) as found`;

/** A subscription that a worker has just leased. */
export interface ClaimedQueue {
  readonly lease: QueueLease;
  readonly state: DispatchState;
  /** The time since its last successful attempt. */
  readonly quietMs: number;
}

/**
 * Leases those of these subscriptions that Weir sends, are active, have a due delivery, need not wait, and are not leased by
 * another worker. It fences their previous owners, and skips locked queues.
 */
export async function claimQueues(
  db: Database,
  { workerId, leaseMs }: Claimant,
  keys: readonly number[],
): Promise<readonly ClaimedQueue[]> {
  const { rows } = await db.pool.query<StateRow & { epoch: string; quietMs: number | null }>({
    name: "deliveries.claim",
    text: CLAIM,
    values: [workerId, leaseMs, Date.now(), keys],
  });
  return rows.map(({ epoch, quietMs, ...row }) => ({
    lease: { id: row.key, epoch: BigInt(epoch) },
    state: toState(row),
    quietMs: quietMs ?? Infinity,
  }));
}

const LOAD = `
select circuit, lane, found.* from delivery.queue, lateral (
  select ${SUBSCRIPTION_COLUMNS} from delivery.subscription where key = queue.subscription and ${IS_SENDABLE} offset 0
) as found where ${IS_LEASED}`;

/** Reads leased subscriptions again, by key. Those whose lease is lost or that are no longer active are absent. */
export async function reloadQueues(
  db: Database,
  leases: readonly QueueLease[],
): Promise<ReadonlyMap<number, DispatchState>> {
  const { rows } = await db.pool.query<StateRow>(LOAD, leaseParameters(leases));
  return new Map(rows.map((row) => [row.key, toState(row)]));
}

function toState({ circuit, lane, ...subscription }: StateRow): DispatchState {
  return {
    subscription: {
      ...subscription,
      destination: subscription.destination as PushDestination,
    },
    circuit,
    lane,
  };
}

const RENEW = `
with renewed as (
  update delivery.queue set lease_until = ${leaseEnd("$3")}
  where subscription = any(array(select subscription from delivery.queue where ${IS_LEASED} for no key update skip locked))
  returning subscription
)
select subscription as key, subscription in (select * from renewed) as "isRenewed",
  (select revision from delivery.subscription where key = queue.subscription)
from delivery.queue where ${IS_LEASED}`;

/** A lease that no other worker has claimed. */
export interface ConfirmedLease {
  /** False if its queue was locked. */
  readonly isRenewed: boolean;
  /** The subscription's current revision. */
  readonly revision: number;
}

/** Renews leases without waiting for the pool or for a lock. Returns those that are still held, by key. */
export async function renewQueues(
  db: Database,
  leases: readonly QueueLease[],
  leaseMs: number,
): Promise<ReadonlyMap<number, ConfirmedLease>> {
  const values = [...leaseParameters(leases), leaseMs];
  const { rows } = await db.probes.query<ConfirmedLease & { key: number }>(RENEW, values);
  return new Map(rows.map((row) => [row.key, row]));
}

// The commit does not wait for the disk. If a crash of PostgreSQL loses an announcement, the worker's next one replaces it.
const ANNOUNCE = `
insert into delivery.worker (name, alive_until, key_ids, clock_offset_ms)
values ($1, ${leaseEnd("$2")}, $3, $4)
on conflict (name) do update set alive_until = excluded.alive_until, clock_offset_ms = excluded.clock_offset_ms
returning set_config('synchronous_commit', 'off', true)`;

/** What a worker tells the others, and the servers, about itself. */
export interface Announcement extends Claimant {
  /** The ids of its WEIR_SECRET_KEYS. */
  readonly keyIds: readonly Uint8Array[];
  readonly clock: { readonly offsetMs: number };
}

/** Announces that a worker is alive for the length of a lease, without waiting for the pool. */
export async function announceWorker(
  db: Database,
  { workerId, leaseMs, keyIds, clock }: Announcement,
): Promise<void> {
  const values = [workerId, leaseMs, keyIds, clock.offsetMs];
  await db.probes.query({ name: "deliveries.announce", text: ANNOUNCE, values });
}

/** Removes a stopping worker, so that the others take its share at once. */
export async function signOff(db: Database, worker: string): Promise<void> {
  await orm(db.probes).delete(deliveryWorkers).where(eq(deliveryWorkers.name, worker));
}
