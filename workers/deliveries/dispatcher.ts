import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { SecretKeyError } from "#destinations/keyring.ts";
import { type DispatchReport } from "#postgres/deliveries/dispatch.ts";
import { type DueBatch, type DueDelivery, type DueRequest } from "#postgres/deliveries/due.ts";
import { type DispatchState, type ConfirmedLease, type QueueLease } from "#postgres/deliveries/leases.ts";
import { type QueuePosition } from "#postgres/deliveries/position.ts";
import { type DeliveryUpdate } from "#postgres/deliveries/transitions.ts";
import { type Logger } from "#runtime/log.ts";

import { type MemoryBudget } from "./memory-budget.ts";
import { createPrefetch } from "./prefetch.ts";
import { createSender, type Sender, type SenderOptions } from "./sender.ts";

/**
 * ```
 * sending ◀──▶ loading ◀──▶ unsignable
 *    └────────────┼─────────────┘
 *                 ▼
 *              draining ──▶ closed      (and from any state, if the lease is lost)
 * ```
 */
export type DispatcherState =
  /** Starts requests as fast as the webhook's limits allow. */
  | { readonly name: "sending"; readonly sender: Sender; readonly isOrdered: boolean }
  /** Waits for the subscription's current revision to be read. */
  | { readonly name: "loading" }
  /** Cannot use the subscription's secrets until an operator fixes the problem. */
  | { readonly name: "unsignable"; readonly problem: string }
  /** Starts no more requests, and gives up the lease once those in flight are recorded. */
  | { readonly name: "draining" }
  | { readonly name: "closed" };

/** What all dispatchers of a worker share. */
export interface DispatcherOptions extends SenderOptions {
  readonly budget: MemoryBudget;
  readonly leaseMs: number;
  readonly log: Logger;
  /** Asks for `configure` if the dispatcher is loading, and otherwise for `beginRead`. */
  readonly requestRead: (dispatcher: Dispatcher) => void;
  /** Asks for `beginRecord`: at once if something waits for the record, and otherwise soon. */
  readonly requestRecord: (dispatcher: Dispatcher, isUrgent: boolean) => void;
  /** @param isDue it may have left due deliveries behind. */
  readonly onClosed: (dispatcher: Dispatcher, isDue: boolean) => void;
}

/**
 * Delivers one leased webhook. It runs no statement: the worker's reader and recorder serve all dispatchers together.
 * Times are on the clock of `performance.now()`.
 */
export interface Dispatcher {
  readonly lease: QueueLease;
  readonly state: DispatcherState;
  /** When the statement that last renewed the lease began, so that the lease ends here no later than in the database. */
  readonly renewedAt: number;
  /** Nothing would be lost or delayed if it gave up its lease now. */
  readonly isIdle: boolean;
  /** Deliveries may have become due. `from` is where, if they may be behind what was read. */
  wake(from?: QueuePosition): void;
  /** The subscription has at least this revision. */
  notice(revision: number): void;
  /** Switches to a revision of the subscription. Without one, it drains. */
  configure(loaded: DispatchState | undefined): void;
  /** Returns what to read, if anything. `endRead` must then follow, without a batch if the read failed. */
  beginRead(limit: number): DueRequest | undefined;
  endRead(batch: DueBatch | undefined): void;
  /** Offers deliveries that are about to be committed. If it takes them, it returns the function to tell whether they were. */
  expect(deliveries: readonly DueDelivery[]): ((isCommitted: boolean) => void) | undefined;
  /** Returns what to record, unless a record is under way. `endRecord` must then follow. */
  beginRecord(limit: number): DispatchReport | undefined;
  endRecord(report: DispatchReport, isCommitted: boolean): void;
  /** A statement that began at this time found the lease still held. */
  confirm(startedAt: number, held: ConfirmedLease): void;
  /** Starts whatever can be started. Every event ends here. */
  advance(): void;
  drain(): void;
  /** Stops at once. Attempts that are not recorded yet will be repeated. */
  close(): void;
}

/** Returns a dispatcher that is loading. */
export function createDispatcher(
  options: DispatcherOptions,
  lease: QueueLease,
  claimedAt: number,
): Dispatcher {
  const { budget, leaseMs, log, requestRead, requestRecord, onClosed } = options;
  const prefetch = createPrefetch(budget);
  let state: DispatcherState = { name: "loading" };
  /** It outlives the state "sending", because its requests do. */
  let sender: Sender | undefined;
  let revision = 0;
  let renewedAt = claimedAt;
  /** Like `renewedAt`, for the last statement that found the lease unclaimed, even if it could not renew it. */
  let confirmedAt = claimedAt;
  let expiry = watchLease();
  let timer: NodeJS.Timeout | undefined;

  /** The last read chose a probe, and nothing else has become ready since. */
  let hasProbe = false;
  const unrecorded: DeliveryUpdate[] = [];
  let storedLane: string | undefined;
  /** What the last read found in the way. The next read waits until it is cleared, or it would find the same. */
  let obstacles: Pick<DueBatch, "blockedFrom" | "orphans"> | undefined;
  let recording: { readonly obstacles: typeof obstacles } | undefined;

  const isOpen = (): boolean => state.name !== "draining" && state.name !== "closed";
  const isDrained = (): boolean => state.name === "draining" && !sender?.inFlight;

  function enter(next: DispatcherState): void {
    state = next;
    prefetch.discard();
    if (next.name === "loading") requestRead(dispatcher);
    advance();
  }

  function advance(): void {
    clearTimeout(timer);
    if (isDrained()) requestRecord(dispatcher, true);
    if (state.name !== "sending" || performance.now() >= renewedAt + leaseMs) return;
    const waitMs = sendReady(state.sender);
    if (waitMs !== Infinity) timer = setTimeout(advance, Math.min(waitMs, 60_000)).unref();
    if (state.sender.report().lane !== storedLane) requestRecord(dispatcher, false);
  }

  /** Returns how long to wait before looking again, unless something happens first. */
  function sendReady(to: Sender): number {
    if (to.probe !== undefined && !hasProbe) prefetch.discard();
    for (;;) {
      const waitMs = to.waitMs();
      if (waitMs > 0) return waitMs;
      const delivery = prefetch.take();
      if (delivery !== undefined) {
        hasProbe = false;
        to.send(delivery);
      }
      const readInMs = obstacles === undefined ? prefetch.readAt - performance.now() : Infinity;
      if (readInMs <= 0) requestRead(dispatcher);
      if (delivery !== undefined) continue;
      if (!prefetch.isDue) to.idle();
      return readInMs > 0 ? readInMs : Infinity;
    }
  }

  function onUpdate(update: DeliveryUpdate): void {
    unrecorded.push(update);
    budget.add(1);
    requestRecord(dispatcher, isAwaited(update));
  }

  function configure(loaded: DispatchState | undefined): void {
    if (!isOpen()) return;
    if (loaded === undefined) return drain();
    const { subscription } = loaded;
    [revision, storedLane] = [subscription.revision, loaded.lane];
    try {
      if (sender === undefined) sender = createSender(options, loaded, { onUpdate, onChange: advance });
      else sender.configure(loaded);
    } catch (error) {
      const name = formatSubscriptionName(subscription.id);
      const corrupt = `The secrets of ${name} are corrupt.`;
      const problem = error instanceof SecretKeyError ? error.message : corrupt;
      log.error("A webhook cannot be signed", { subscription: name, reason: problem });
      return enter({ name: "unsignable", problem });
    }
    // The change may have made waiting deliveries due.
    prefetch.wake();
    enter({ name: "sending", sender, isOrdered: subscription.ordered });
  }

  function notice(latest: number): void {
    if (latest > revision && isOpen()) enter({ name: "loading" });
  }

  /**
   * No request starts after the lease has run out. Those in flight go on while the lease is known to be unclaimed, and
   * what has finished is recorded unless another worker claims it first.
   */
  function watchLease(): NodeJS.Timeout {
    const giveUp = (): void => {
      sender?.abort();
      enter({ name: "draining" });
    };
    return setTimeout(giveUp, confirmedAt + leaseMs - performance.now()).unref();
  }

  function drain(): void {
    if (isOpen()) enter({ name: "draining" });
  }

  function close(): void {
    if (state.name === "closed") return;
    clearTimeout(expiry);
    enter({ name: "closed" });
    sender?.abort();
    budget.remove(unrecorded.splice(0).length);
    onClosed(dispatcher, prefetch.isDue);
  }

  const dispatcher: Dispatcher = {
    lease,
    notice,
    configure,
    advance,
    drain,
    close,
    get state() {
      return state;
    },
    get renewedAt() {
      return renewedAt;
    },
    get isIdle() {
      if (state.name !== "sending" || prefetch.held > 0 || state.sender.isPacing) return false;
      return state.sender.isOnHold || !prefetch.isDue;
    },
    wake(from) {
      prefetch.wake(from);
      advance();
    },
    beginRead(limit) {
      if (state.name !== "sending" || obstacles !== undefined || prefetch.readAt > performance.now())
        return undefined;
      const { probe, inFlight, isOnHold } = state.sender;
      // A probe is chosen at the last moment, so that it is the newest delivery.
      if (probe !== undefined && (inFlight > 0 || isOnHold)) return undefined;
      hasProbe = probe !== undefined;
      return { key: lease.id, ...prefetch.beginRead(limit), ...probe };
    },
    endRead(batch) {
      if (batch !== undefined) notice(batch.revision ?? Infinity);
      const usable = state.name === "sending" ? batch : undefined;
      prefetch.endRead(usable);
      if (usable !== undefined && (usable.blockedFrom !== undefined || usable.orphans.length > 0)) {
        obstacles = { blockedFrom: usable.blockedFrom, orphans: usable.orphans };
        requestRecord(dispatcher, true);
      }
      advance();
    },
    expect(deliveries) {
      // Only a read can tell whether it is an ordered delivery's turn, or which delivery is the probe.
      if (state.name !== "sending" || state.isOrdered || state.sender.probe !== undefined) return undefined;
      if (!prefetch.expect(deliveries)) return undefined;
      return (isCommitted) => {
        hasProbe = false;
        if (isCommitted && state.name === "sending") prefetch.accept(deliveries);
        else prefetch.putBack(deliveries);
        advance();
      };
    },
    beginRecord(limit) {
      if (state.name === "closed" || recording !== undefined) return undefined;
      recording = { obstacles };
      return {
        lease,
        updates: [...unrecorded.slice(0, limit), ...(obstacles?.orphans ?? [])],
        health: sender?.report(),
        parkFrom: obstacles?.blockedFrom,
        release: isDrained() && unrecorded.length <= limit,
      };
    },
    endRecord(report, isCommitted) {
      const cleared = recording!.obstacles;
      recording = undefined;
      if (!isCommitted || state.name === "closed") return;
      const recorded = unrecorded.splice(0, report.updates.length - (cleared?.orphans.length ?? 0));
      budget.remove(recorded.length);
      for (const { delivery, transition } of recorded) prefetch.release(delivery.id, transition.delayMs);
      if (report.release) return close();
      if (report.health?.revision === revision) storedLane = report.health.lane;
      if (cleared !== undefined) {
        obstacles = undefined;
        prefetch.wake(cleared.blockedFrom);
      }
      if (unrecorded.length > 0 || obstacles !== undefined)
        requestRecord(dispatcher, obstacles !== undefined || unrecorded.some(isAwaited));
      advance();
    },
    confirm(startedAt, held) {
      if (state.name === "closed") return;
      if (held.isRenewed) renewedAt = Math.max(renewedAt, startedAt);
      // A slow transaction can end after heartbeats that began later.
      confirmedAt = Math.max(confirmedAt, startedAt);
      clearTimeout(expiry);
      expiry = watchLease();
      notice(held.revision);
    },
  };
  return dispatcher;
}

/** Whether something waits for an update to be recorded: the next delivery of its key, its retry, or an operator. */
function isAwaited({ delivery, transition }: DeliveryUpdate): boolean {
  return delivery.orderKey !== null || transition.state !== "DELIVERED";
}
