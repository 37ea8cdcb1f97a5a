import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { SecretKeyError } from "#destinations/keyring.ts";
import { type DispatchReport } from "#postgres/deliveries/push/dispatch.ts";
import { type DueBatch, type DueRequest } from "#postgres/deliveries/due.ts";
import { type DueDelivery } from "#postgres/deliveries/gate.ts";
import {
  type DispatchState,
  type ConfirmedLease,
  type QueueLease,
} from "#postgres/deliveries/push/leases.ts";
import { type QueuePosition } from "#postgres/deliveries/position.ts";
import { type DeliveryUpdate } from "#postgres/deliveries/updates.ts";
import { type Logger } from "#runtime/log.ts";

import { createLeaseTimer } from "./lease-timer.ts";
import { type MemoryBudget } from "./memory-budget.ts";
import { createPrefetch } from "./prefetch.ts";
import { type Sender, type SenderEvents } from "./sender.ts";
import { createWriteBuffer, isAwaited, type Write } from "./write-buffer.ts";

/**
 * ```
 * sending ◀──▶ loading
 *    └────────────┤
 *                 ▼
 *              draining ──▶ closed      (and from any state, if the lease is lost)
 * ```
 */
export type DispatcherState =
  /** Starts requests as fast as the webhook's limits allow. */
  | { readonly name: "sending"; readonly sender: Sender; readonly isOrdered: boolean }
  /** Waits for the subscription's current revision to be read. */
  | { readonly name: "loading" }
  /** Starts no more requests, and gives up the lease once those in flight are recorded. */
  | { readonly name: "draining" }
  | { readonly name: "closed" };

/** What all dispatchers of a worker share. */
export interface DispatcherOptions {
  /** @throws SecretKeyError if the subscription's secrets cannot be decrypted. */
  readonly createSender: (loaded: DispatchState, events: SenderEvents) => Sender;
  readonly budget: MemoryBudget;
  readonly leaseMs: number;
  readonly log: Logger;
  /** Asks for `configure` if the dispatcher is loading, and otherwise for `beginRead`. */
  readonly requestRead: (dispatcher: Dispatcher) => void;
  /** Asks for `beginRecord`: at once if something waits for the record, and otherwise soon. */
  readonly requestRecord: (dispatcher: Dispatcher, isUrgent: boolean) => void;
  /** It cannot use the subscription's secrets, and is about to drain. */
  readonly onUnsignable: (subscription: DispatchState["subscription"], problem: string) => void;
  /** @param isDue it may have left due deliveries behind. */
  readonly onClosed: (dispatcher: Dispatcher, isDue: boolean) => void;
}

/**
 * Delivers one leased webhook. It runs no statement: the worker's reader and recorder serve all dispatchers together.
 * The prefetch has what is to be sent, the sender what is in flight, and the write buffer what is to be recorded.
 * Times are on the clock of `performance.now()`.
 */
export interface Dispatcher {
  readonly lease: QueueLease;
  readonly state: DispatcherState;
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
  /** Sends deliveries that were just committed, without reading them if it can. There is at least one. */
  offer(deliveries: readonly DueDelivery[]): void;
  /** Returns what to record, unless a record is under way. `endRecord` must then follow. */
  beginRecord(limit: number): DispatchReport | undefined;
  endRecord(report: DispatchReport, isCommitted: boolean): void;
  /** A statement that began at this time found that the lease is still this worker's. */
  confirm(startedAt: number, confirmed: ConfirmedLease): void;
  /** Starts whatever can be started. Every event ends here. */
  advance(): void;
  drain(): void;
  /** Stops at once. Attempts that are not recorded yet will be repeated. */
  close(): void;
}

/**
 * The subscriptions that wait for one origin divide this many deliveries among their reads: if 200 wait, each
 * reads at most 5. What they read stays in memory until their turn comes.
 */
const MAX_READY_PER_ORIGIN = 1_000;

/**
 * Returns a dispatcher that is loading.
 *
 * @param isQuiet the webhook rarely has a delivery, so the record of the last one gives up the lease too.
 */
export function createDispatcher(
  options: DispatcherOptions,
  lease: QueueLease,
  claimedAt: number,
  isQuiet = false,
): Dispatcher {
  const { budget, leaseMs, log, createSender, requestRead, requestRecord, onUnsignable, onClosed } = options;
  const prefetch = createPrefetch(budget);
  const writes = createWriteBuffer(budget);
  // No request starts once the lease has run out. Those in flight are aborted only here, when for a whole lease nothing has
  // confirmed that the queue is still this worker's. Finished attempts are still recorded, unless another worker claims it first.
  const leaseTimer = createLeaseTimer(leaseMs, claimedAt, () => {
    sender?.abort();
    enter({ name: "draining" });
  });
  /** The subscription's revision and lane, as last read from or written to the database. */
  const stored = { revision: 0, lane: undefined as string | undefined };
  let state: DispatcherState = { name: "loading" };
  /** It outlives the state "sending", because its requests do. */
  let sender: Sender | undefined;
  let nextAdvance: NodeJS.Timeout | undefined;

  const isOpen = (): boolean => state.name !== "draining" && state.name !== "closed";
  const isDrained = (): boolean => state.name === "draining" && !sender?.inFlight;
  const readInMs = (): number =>
    writes.cleanup === undefined ? prefetch.readAt - performance.now() : Infinity;

  function enter(next: DispatcherState): void {
    state = next;
    prefetch.discard();
    if (next.name === "loading") requestRead(dispatcher);
    advance();
  }

  function advance(): void {
    clearTimeout(nextAdvance);
    if (isDrained()) requestRecord(dispatcher, true);
    if (state.name !== "sending" || !leaseTimer.isValid) return sender?.origin.cancel();
    const waitMs = sendReady(state.sender);
    if (waitMs !== Infinity) nextAdvance = setTimeout(advance, Math.min(waitMs, 60_000)).unref();
    if (state.sender.report().lane !== stored.lane) requestRecord(dispatcher, false);
  }

  /** Returns how long to wait before looking again, unless something happens first. */
  function sendReady(to: Sender): number {
    if (to.probe !== undefined && !prefetch.hasProbe) prefetch.discard();
    for (;;) {
      const waitMs = to.waitMs();
      const hasWork = prefetch.hasReady || prefetch.isDue;
      if (waitMs > 0 || !hasWork) to.origin.cancel();
      if (waitMs > 0) return waitMs;
      // The permit comes before the read, so that the subscriptions that wait for a server do not fill the memory.
      if (hasWork && !to.origin.acquire()) return Infinity;
      const delivery = prefetch.take();
      if (delivery !== undefined) to.send(delivery);
      const untilRead = readInMs();
      if (untilRead <= 0) requestRead(dispatcher);
      if (delivery !== undefined) continue;
      if (!prefetch.isDue) to.idle();
      return untilRead > 0 ? untilRead : Infinity;
    }
  }

  /** Whether the lease can end with this write: nothing is left to send, read or record after it, and no retry is scheduled. */
  function isLast({ outcomes }: Write): boolean {
    if (state.name !== "sending" || state.sender.isPacing || writes.isUrgent) return false;
    return prefetch.outstanding === outcomes.length && !prefetch.isDue && prefetch.readAt === Infinity;
  }

  function onUpdate(update: DeliveryUpdate): void {
    writes.add(update);
    requestRecord(dispatcher, isAwaited(update));
  }

  const dispatcher: Dispatcher = {
    lease,
    advance,
    get state() {
      return state;
    },
    get renewedAt() {
      return leaseTimer.renewedAt;
    },
    get isIdle() {
      if (state.name !== "sending" || prefetch.outstanding > 0 || state.sender.isPacing) return false;
      return state.sender.isWaiting || !prefetch.isDue;
    },
    wake(from) {
      prefetch.wake(from);
      advance();
    },
    notice(revision) {
      if (revision > stored.revision && isOpen()) enter({ name: "loading" });
    },
    configure(loaded) {
      if (!isOpen()) return;
      if (loaded === undefined) return dispatcher.drain();
      const { subscription } = loaded;
      [stored.revision, stored.lane] = [subscription.revision, loaded.lane];
      try {
        if (sender === undefined) sender = createSender(loaded, { onUpdate, onChange: advance });
        else sender.configure(loaded);
      } catch (error) {
        const name = formatSubscriptionName(subscription.id);
        const corrupt = `The secrets of ${name} are corrupt.`;
        const problem = error instanceof SecretKeyError ? error.message : corrupt;
        log.error("A webhook cannot be signed", { subscription: name, reason: problem });
        onUnsignable(subscription, problem);
        return dispatcher.drain();
      }
      // The change may have made waiting deliveries due.
      prefetch.wake();
      enter({ name: "sending", sender, isOrdered: subscription.ordered });
    },
    beginRead(limit) {
      if (state.name !== "sending" || readInMs() > 0) return undefined;
      const { probe, inFlight, isWaiting, origin } = state.sender;
      // A probe is chosen at the last moment, so that it is the newest delivery.
      if (probe !== undefined && (inFlight > 0 || isWaiting)) return undefined;
      const share = Math.min(limit, Math.ceil(MAX_READY_PER_ORIGIN / origin.waiting));
      return { key: lease.id, ...prefetch.beginRead(share, probe !== undefined), ...probe };
    },
    endRead(batch) {
      if (batch !== undefined) dispatcher.notice(batch.revision ?? Infinity);
      const usable = state.name === "sending" ? batch : undefined;
      prefetch.endRead(usable);
      if (usable !== undefined && (usable.blockedFrom !== undefined || usable.undeliverable.length > 0)) {
        writes.cleanup = { blockedFrom: usable.blockedFrom, undeliverable: usable.undeliverable };
        requestRecord(dispatcher, true);
      }
      advance();
    },
    offer(deliveries) {
      // Only a read can tell whether it is an ordered delivery's turn, or which delivery is the probe.
      const canSkipRead = state.name === "sending" && !state.isOrdered && state.sender.probe === undefined;
      const { queuedAt: time, position } = deliveries[0]!;
      if (!canSkipRead || !prefetch.offer(deliveries)) prefetch.wake({ time, position });
      advance();
    },
    beginRecord(limit) {
      const write = state.name === "closed" ? undefined : writes.begin(limit);
      if (write === undefined) return undefined;
      if (isQuiet && isLast(write)) state = { name: "draining" };
      return {
        lease,
        updates: [...write.outcomes, ...(write.cleanup?.undeliverable ?? [])],
        health: sender?.report(),
        parkFrom: write.cleanup?.blockedFrom,
        release: isDrained() && write.isComplete,
      };
    },
    endRecord({ release, health }, isCommitted) {
      const written = writes.end(isCommitted && state.name !== "closed");
      if (written === undefined) return;
      for (const { delivery, transition } of written.outcomes)
        prefetch.release(delivery.id, transition.delayMs);
      if (release) return dispatcher.close();
      if (health?.revision === stored.revision) stored.lane = health.lane;
      if (written.cleanup !== undefined) prefetch.wake(written.cleanup.blockedFrom);
      // Ending an ordered delivery unparks the next of its key at its old place in the queue, so reading must go back there.
      for (const { delivery } of written.cleanup?.undeliverable ?? [])
        if (delivery.orderKey !== null)
          prefetch.wake({ time: delivery.queuedAt!, position: delivery.position });
      if (!writes.isEmpty) requestRecord(dispatcher, writes.isUrgent);
      advance();
    },
    confirm(startedAt, { isRenewed, revision }) {
      if (state.name === "closed") return;
      leaseTimer.confirm(startedAt, isRenewed);
      dispatcher.notice(revision);
    },
    drain() {
      if (isOpen()) enter({ name: "draining" });
    },
    close() {
      if (state.name === "closed") return;
      leaseTimer.stop();
      enter({ name: "closed" });
      sender?.abort();
      writes.clear();
      onClosed(dispatcher, prefetch.isDue);
    },
  };
  return dispatcher;
}
