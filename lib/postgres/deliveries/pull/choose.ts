import { MAX_EXTRA_ATTEMPTS } from "#core/deliveries/isolation.ts";
import { afterLeasing, allowedCount, type Usage } from "#core/deliveries/pull-limits.ts";
import { permissionsOf } from "#core/deliveries/pull-permissions.ts";
import { maxRetries } from "#core/subscriptions/subscription.ts";

import { type DueBatch, type EventSource, RECHECK_MS } from "../due.ts";
import { EXPIRY_BATCH, findTooOld, isExpiry } from "../expiry.ts";
import { type DueDelivery } from "../gate.ts";
import { parkBlocked } from "../ordering.ts";
import { applyUpdates } from "../transitions.ts";
import { coalesce } from "./coalescing.ts";
import { expireLeases } from "./leases.ts";
import { type LockedPullQueue, type PullQueue } from "./queue.ts";
import {
  deferQueueRead,
  type Demand,
  type QueueRead,
  type QueueStatus,
  prepareIsolatedRead,
} from "./read-queue.ts";
import { parkInGroups } from "./turns.ts";

// Decides which deliveries a pull gets. Due deliveries that cannot be handed out would fill every read, so it
// also "clears" the queue of those: it ends, parks or coalesces them.

/** The deliveries for one pull. */
export interface Choice {
  /** Each has one delivery, or consecutive ones of an order key. An isolated delivery comes alone. */
  readonly runs: readonly (readonly DueDelivery[])[];
  /** The time until more may be due: 0 if the queue was not read to its end, and Infinity if nothing is scheduled. */
  readonly nextDueMs: number;
  /** `nextDueMs` is the wait for the rate limit. */
  readonly isRateLimited: boolean;
  /** As of the read, and including `runs`. */
  readonly usage: Usage;
}

/** Limits how long one pull holds the queue lock while it parks and coalesces. */
const MAX_ROUNDS = 10;
/**
 * A pull reads no further once it has ended this many deliveries. Until it commits, each of its reads must pass
 * their rows. The next pull goes on.
 */
const MAX_ENDED = EXPIRY_BATCH;
/**
 * Isolated deliveries are leased one at a time. A handler may hang while its lease keeps being extended, so
 * the next delivery waits only this long, or for the length of one lease if that is less.
 */
const MAX_ISOLATION_MS = 30_000;

/**
 * Chooses deliveries of an active subscription. It starts from `first`, which has already run, and reads the queue again
 * whenever clearing it may have brought up others.
 */
export async function choose(
  locked: LockedPullQueue,
  store: EventSource,
  queue: PullQueue,
  demand: Demand,
  first: QueueRead,
): Promise<Choice> {
  const { tx, subscription } = locked;
  queue.settings = subscription.destination;

  async function readAgain(): Promise<QueueRead> {
    const read = deferQueueRead(tx, store, queue, demand);
    await tx.flush();
    return read;
  }

  for (let round = 1, ended = 0; ; round += 1) {
    const read = round === 1 && first.suits(subscription.destination) ? first : await readAgain();
    const status = read.status();
    if (status.hasExpiredLease && round === 1) {
      await expireLeases(locked, store);
      continue;
    }
    const batch = await read.others();
    const others = await clear(locked, store, batch);
    const isolatedWaitMs = status.isIsolatedDue ? waitForIsolated(subscription, status) : Infinity;
    const isIsolatedTurn =
      isolatedWaitMs === 0 && (others.ready.length === 0 || performance.now() >= queue.isolatedTurnAt);
    const isolated = isIsolatedTurn && !others.isStale ? await readIsolated(locked, store, queue) : undefined;
    ended += others.ended + (isolated?.ended ?? 0);
    if ((others.isStale || isolated?.isStale) && round < MAX_ROUNDS && ended < MAX_ENDED) continue;

    // This is the last round, and `readIsolated` may have ended some of `others`, so those cannot be handed out.
    if (isolated?.isStale) return applyLimits(subscription, status, [], 0);
    if (isolated?.ready.length) return applyLimits(subscription, status, [isolated.ready], 0);
    const runs = permissionsOf(subscription).mayPrefetch
      ? toRuns(others.ready, batch.followers, demand.count + (demand.prefetchCount ?? 0))
      : others.ready.slice(0, demand.count).map((delivery) => [delivery]);
    const nextDueMs =
      runs.length < others.ready.length
        ? 0
        : Math.min(
            others.nextDueMs,
            isolated?.nextDueMs ?? isolatedWaitMs,
            status.isSearching ? RECHECK_MS : Infinity,
          );
    return applyLimits(subscription, status, runs, nextDueMs);
  }
}

/** Keeps as many runs as the subscription's limits allow. With a limit, each run has one delivery. */
function applyLimits(
  { destination }: LockedPullQueue["subscription"],
  status: QueueStatus,
  found: Choice["runs"],
  nextDueMs: number,
): Choice {
  const { leaseMs, maxInFlight = Infinity } = destination;
  const runs = found.slice(0, allowedCount(destination, status));
  const usage = afterLeasing(destination, status, runs.length);
  const dueMs = runs.length < found.length ? 0 : nextDueMs;
  // A lease that ends in any other way than by expiring wakes the long polls.
  const placeMs = usage.inFlight < maxInFlight ? 0 : Math.min(status.firstExpiryMs ?? Infinity, leaseMs);
  const rateMs = Math.ceil((usage.nextLeaseAt - usage.now) / 1_000);
  return {
    runs,
    usage,
    nextDueMs: Math.max(dueMs, placeMs, rateMs),
    isRateLimited: rateMs > Math.max(dueMs, placeMs),
  };
}

/** How long the next isolated delivery must wait for those that are leased. */
function waitForIsolated(
  { retry, destination }: LockedPullQueue["subscription"],
  { isolatedLeases }: QueueStatus,
): number {
  const limitMs = Math.min(destination.leaseMs, MAX_ISOLATION_MS);
  // A delivery on its very last attempt is waited for in full. If the next one crashed the client, that attempt would be lost.
  const waits = (isolatedLeases ?? []).map(({ failures, heldMs, remainingMs }) =>
    failures < maxRetries(retry) + MAX_EXTRA_ATTEMPTS ? Math.min(remainingMs, limitMs - heldMs) : remainingMs,
  );
  return Math.max(0, ...waits);
}

async function readIsolated(locked: LockedPullQueue, store: EventSource, queue: PullQueue): Promise<Cleared> {
  const read = prepareIsolatedRead(store, queue);
  const [batch] = await read.interpret(locked.tx, await locked.tx.query(read.statement));
  return clear(locked, store, batch!);
}

interface Cleared extends Pick<Choice, "nextDueMs"> {
  readonly ready: readonly DueDelivery[];
  /** How many deliveries were ended, in the batch or behind it. */
  readonly ended: number;
  /** Another read may find more. */
  readonly isStale: boolean;
}

/** Ends, parks and coalesces the deliveries of a batch that cannot be handed out. */
async function clear(locked: LockedPullQueue, store: EventSource, batch: DueBatch): Promise<Cleared> {
  const { undeliverable, nextDueMs = Infinity } = batch;
  await applyUpdates(locked, undeliverable);
  // A client that pulls ten at a time would otherwise expire only ten in each round, or one of each order key.
  const tooOld = undeliverable.some(isExpiry)
    ? await findTooOld(locked.tx, store, locked.subscription.key)
    : [];
  await applyUpdates(locked, tooOld);
  const expired = new Set(tooOld.map(({ delivery }) => delivery.id));
  const { ready, ended: coalesced } = await coalesce(
    locked,
    store,
    batch.ready.filter(({ id }) => !expired.has(id)),
  );
  const ended = undeliverable.length + tooOld.length + coalesced;
  // After so many have ended, the next pull is likely to end the blocked ones too, so parking them would be wasted.
  const hasMadeRoom = ended < MAX_ENDED && park(locked, batch);
  if (ended > 0 || hasMadeRoom) return { ready, ended, nextDueMs: 0, isStale: true };
  // Coalescing can leave a delivery out without ending it, if the later one that would replace it waits for a
  // running cancellation. The queue is then read again soon.
  return {
    ready,
    ended,
    nextDueMs: ready.length < batch.ready.length ? RECHECK_MS : nextDueMs,
    isStale: false,
  };
}

/** Parks the deliveries that wait for others of their keys. Returns whether they may have kept any out of the batch. */
function park(
  { tx, subscription }: LockedPullQueue,
  { blockedFrom, blockedIds, isCutOff }: DueBatch,
): boolean {
  const { key, destination } = subscription;
  if (blockedFrom === undefined) return false;
  if (destination.fairBy === undefined) {
    parkBlocked(tx, [{ key, from: blockedFrom }]);
    return isCutOff;
  }
  parkInGroups(tx, key, blockedIds);
  return true;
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
