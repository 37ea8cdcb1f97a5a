import type pg from "pg";

import { EXPIRED } from "#core/deliveries/delivery.ts";
import { MAX_EXTRA_ATTEMPTS } from "#core/deliveries/isolation.ts";

import { microsSql } from "../../db/encoding/columns.ts";
import { type Statement } from "../../db/pipeline.ts";
import { leasesOf } from "../../schema/delivery-lookups.ts";
import { IS_DUE, IS_LEASE_EXPIRED } from "../../schema/delivery-states.ts";
import { type DueBatch, type EventSource, type PendingRead, prepareRead, RECHECK_MS } from "../due.ts";
import { expireTooOld } from "../expiry.ts";
import { type DueDelivery, IS_ISOLATED } from "../gate.ts";
import { parkBlocked } from "../ordering.ts";
import { FRONT } from "../position.ts";
import { ISOLATED, NOT_ISOLATED, runsOfUpTo } from "../selections.ts";
import { applyUpdates } from "../transitions.ts";
import { coalesce } from "./coalescing.ts";
import { expireLeases } from "./leases.ts";
import { type LockedPullQueue, type PullQueue } from "./queue.ts";

// Decides which deliveries a pull gets. Due deliveries that cannot be handed out would fill every read, so it
// also "clears" the queue of those: it ends, parks or coalesces them.

/** What a client asks for. */
export interface Demand {
  readonly count: number;
  /** This many more, if the subscription allows prefetching. */
  readonly prefetchCount?: number;
  /** Up to this many with one order key, if the subscription allows prefetching. */
  readonly maxRunLength?: number;
  /** The client only wants to know whether it would get any. */
  readonly isWaitOnly?: boolean;
}

/** The deliveries for one pull. */
export interface Choice {
  /** Each has one delivery, or consecutive ones of an order key. An isolated delivery comes alone. */
  readonly runs: readonly (readonly DueDelivery[])[];
  /** The time until more may be due: 0 if the queue was not read to its end, and Infinity if nothing is scheduled. */
  readonly nextDueMs: number;
  /** When the queue was read, in microseconds since 1970. */
  readonly time: bigint;
}

/** Limits how long one pull holds the queue lock while it parks and coalesces. */
const MAX_ROUNDS = 10;
/**
 * Isolated deliveries are leased one at a time. A handler may hang while its lease keeps being extended, so
 * the next delivery waits only this long, or for the length of one lease if that is less.
 */
const MAX_ISOLATION_MS = 30_000;

const STATUS = `
select ${microsSql("statement_timestamp()")} as time, bool_or(${IS_LEASE_EXPIRED}) as "hasExpiredLease",
  json_agg(json_build_object(
    'failures', attempt_count - schedule_start,
    'heldMs', date_part('epoch', statement_timestamp() - leased_at) * 1000,
    'remainingMs', date_part('epoch', due_at - statement_timestamp()) * 1000)) filter (where ${IS_ISOLATED}) as "isolatedLeases",
  exists (
    select from (
      select suspicion from delivery.delivery where subscription = $1 and ${IS_DUE} order by due_at, position limit $2
    ) as front where ${IS_ISOLATED}) as "isIsolatedDue"
from ${leasesOf("$1")}`;

interface Status {
  readonly time: string;
  readonly hasExpiredLease: boolean | null;
  readonly isolatedLeases: readonly { failures: number; heldMs: number; remainingMs: number }[] | null;
  readonly isIsolatedDue: boolean;
}

/**
 * Whether a client may pull deliveries before it can begin them. Not with a maximum age or with coalescing,
 * because a delivery could become too old, or be superseded by a later event, while it waits in the client.
 */
export function allowsPrefetch({ retry, destination }: LockedPullQueue["subscription"]): boolean {
  return retry.maxAgeMs === undefined && !destination.coalesce;
}

/** The statements whose results {@link choose} starts from. They must follow the queue lock. */
export function readingQueue(store: EventSource, queue: PullQueue, demand: Demand): readonly Statement[] {
  return [
    { name: "pull.status", text: STATUS, values: [queue.key, demand.count] },
    readOthers(store, queue, demand).statement,
  ];
}

function readOthers(store: EventSource, { key, ordered }: PullQueue, demand: Demand): PendingRead {
  const { count, prefetchCount = 0, maxRunLength = 1 } = demand;
  const selection = ordered && maxRunLength > 1 ? runsOfUpTo(maxRunLength) : NOT_ISOLATED;
  return prepareRead(store, [{ key, limit: count + prefetchCount, from: FRONT }], selection);
}

/** Chooses deliveries of an active subscription. It reads the queue again whenever clearing it may have brought up others. */
export async function choose(
  locked: LockedPullQueue,
  store: EventSource,
  queue: PullQueue,
  demand: Demand,
  firstResults: readonly pg.QueryResult[],
): Promise<Choice> {
  const { tx, subscription } = locked;
  for (let round = 1; ; round += 1) {
    const [statusResult, dueResult] =
      round === 1 ? firstResults : await tx.pipeline(readingQueue(store, queue, demand));
    const status = statusResult!.rows[0] as Status;
    if (status.hasExpiredLease && round === 1) {
      await expireLeases(locked, store);
      continue;
    }
    const [batch] = await readOthers(store, queue, demand).interpret(tx, dueResult!);
    const others = await clear(locked, store, batch!);
    const isolatedWaitMs = status.isIsolatedDue ? waitForIsolated(subscription, status) : Infinity;
    const isIsolatedTurn =
      isolatedWaitMs === 0 && (others.ready.length === 0 || performance.now() >= queue.isolatedTurnAt);
    const isolated = isIsolatedTurn && !others.isStale ? await readIsolated(locked, store) : undefined;
    if ((others.isStale || isolated?.isStale) && round < MAX_ROUNDS) {
      // More expired deliveries may follow, so fail up to 1,000 at once. A client that pulls ten at a time
      // would otherwise end only ten in each round, and might never reach one that is young enough.
      if (batch!.undeliverable.some(({ transition }) => transition.failureReason === EXPIRED.failureReason))
        await expireTooOld(locked, store);
      continue;
    }

    const time = BigInt(status.time);
    // The rounds are used up, and `readIsolated` may have ended some of `others`, so those cannot be handed out.
    if (isolated?.isStale) return { runs: [], nextDueMs: 0, time };
    if (isolated?.ready.length) return { runs: [isolated.ready], nextDueMs: 0, time };
    const runs = allowsPrefetch(subscription)
      ? toRuns(others.ready, batch!.followers, demand.count + (demand.prefetchCount ?? 0))
      : others.ready.slice(0, demand.count).map((delivery) => [delivery]);
    const nextDueMs =
      runs.length < others.ready.length
        ? 0
        : Math.min(others.nextDueMs, isolated?.nextDueMs ?? isolatedWaitMs);
    return { runs, nextDueMs, time };
  }
}

/** How long the next isolated delivery must wait for those that are leased. */
function waitForIsolated(
  { retry, destination }: LockedPullQueue["subscription"],
  { isolatedLeases }: Status,
): number {
  const limitMs = Math.min(destination.leaseMs, MAX_ISOLATION_MS);
  // A delivery on its very last attempt is waited for in full. If the next one crashed the client, that attempt would be lost.
  const waits = (isolatedLeases ?? []).map(({ failures, heldMs, remainingMs }) =>
    failures < retry.delaysMs.length + MAX_EXTRA_ATTEMPTS
      ? Math.min(remainingMs, limitMs - heldMs)
      : remainingMs,
  );
  return Math.max(0, ...waits);
}

async function readIsolated(locked: LockedPullQueue, store: EventSource): Promise<Cleared> {
  const read = prepareRead(store, [{ key: locked.subscription.key, limit: 1, from: FRONT }], ISOLATED);
  const [batch] = await read.interpret(locked.tx, await locked.tx.query(read.statement));
  return clear(locked, store, batch!);
}

interface Cleared extends Pick<Choice, "nextDueMs"> {
  readonly ready: readonly DueDelivery[];
  /** Another read may find more. */
  readonly isStale: boolean;
}

/** Ends, parks and coalesces the deliveries of a batch that cannot be handed out. */
async function clear(locked: LockedPullQueue, store: EventSource, batch: DueBatch): Promise<Cleared> {
  const { undeliverable, blockedFrom, nextDueMs = Infinity } = batch;
  await applyUpdates(locked, undeliverable);
  if (blockedFrom !== undefined)
    parkBlocked(locked.tx, [{ key: locked.subscription.key, from: blockedFrom }]);
  const { ready, ended } = await coalesce(locked, store, batch.ready);
  if (undeliverable.length > 0 || ended > 0 || (blockedFrom !== undefined && batch.isCutOff))
    return { ready, nextDueMs: 0, isStale: true };
  // Coalescing can leave a delivery out without ending it, if the later one that would replace it waits for a
  // running cancellation. The queue is then read again soon.
  return { ready, nextDueMs: ready.length < batch.ready.length ? RECHECK_MS : nextDueMs, isStale: false };
}

/** Gives each delivery the followers of its key, as far as there is room. */
function toRuns(
  ready: readonly DueDelivery[],
  followers: DueBatch["followers"],
  limit: number,
): Choice["runs"] {
  let room = limit - ready.length;
  return ready.map((first) => {
    const rest = followers.get(first.orderKey)?.slice(0, room) ?? [];
    room -= rest.length;
    return [first, ...rest];
  });
}
