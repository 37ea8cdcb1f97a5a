import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { HOUR_MS } from "../../lib/core/time-units.ts";
import { type PullDeliveriesResponse } from "../gen/weir/v1/delivery_pb.ts";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs } from "../rpc/retry.ts";
import { pause } from "../waits.ts";
import { type CallTimes } from "./leases/lease.ts";
import { type LeaseOptions } from "./leases/leases.ts";
import { type Presence } from "./presence.ts";
import { type ResultQueue } from "./leases/result-queue.ts";
import { type Demand, type Scheduler } from "./scheduler.ts";
import { createWaitIds } from "./wait-ids.ts";

// A consumer makes two kinds of call. A pull leases deliveries and returns at once. A long poll waits until deliveries are
// due, so a stop or a proxy may cut it off. It therefore has `wait_only`, and leases nothing unless it has a wait id, by which the
// consumer can tell Weir that it was cut off.

/** Shorter than the idle timeout of common proxies. */
const WAIT_MS = 20_000;
const MIN_WAIT_MS = 500;
/** How long the long polls stay short after one was cut off. The cause may have been a crash rather than a proxy. */
const SHORTENED_MS = HOUR_MS;
const TIMEOUT_MS = WAIT_MS + 10_000;

export interface PullLoopOptions extends Pick<
  LeaseOptions,
  "service" | "subscription" | "onFailure" | "blockedMs"
> {
  readonly presence: Presence;
  /** The version of the consumer's own code. */
  readonly version: string | undefined;
  readonly acks: ResultQueue;
  readonly scheduler: Pick<
    Scheduler,
    "prefetches" | "demand" | "isHandling" | "remainingMs" | "resultExpectedMs"
  >;
  /** Resolves when the scheduler's demand may have changed, or the consumer stops. */
  readonly nextChange: () => Promise<void>;
  /** Ends the loop, and cancels a long poll. */
  readonly stopping: AbortSignal;
  /** Cancels a pull. */
  readonly givingUp: AbortSignal;
  /** Called with each response. It has `mayDelayAcks` only if this consumer should delay them. */
  readonly onResponse: (response: PullDeliveriesResponse, times: CallTimes) => void;
  readonly onOpen: (() => void) | undefined;
  readonly onLost: (error: WeirError) => void;
}

/** Keeps a scheduler supplied with deliveries, one call at a time. */
export interface PullLoop {
  /** Resolves when the consumer stops. */
  run(): Promise<void>;
  /** The id of a long poll that was kept open or cut off, until Weir has been told. Otherwise 0. */
  abandonedWaitId(): bigint;
  /** Whether its next call can come soon, and can carry acknowledgements. */
  carriesAcks(): boolean;
}

export function createPullLoop(options: PullLoopOptions): PullLoop {
  const { service, subscription, presence, acks, scheduler, stopping, givingUp, onFailure, onOpen, onLost } =
    options;
  const identity = { ...presence.identity, consumerVersion: options.version ?? "" };
  const waitIds = createWaitIds(scheduler.prefetches, options.blockedMs);
  let isMoreDue = true;
  let isWaiting = false;
  let mayDelayAcks = false;
  let shortened = { waitMs: WAIT_MS, until: 0 };
  let meanPullMs = 0;
  let failures = 0;
  /** While pulls fail, acknowledgements go in calls of their own, which may still succeed. */
  const mayCarryAcks = (): boolean => failures === 0;

  async function call(
    request: Parameters<typeof service.pullDeliveries>[0],
    signal: AbortSignal,
  ): Promise<PullDeliveriesResponse> {
    const [sentAt, blockedBefore] = [performance.now(), options.blockedMs()];
    const ids = waitIds.beginCall(isWaiting);
    const response = await service.pullDeliveries(
      { ...request, ...identity, ...ids },
      { signal, headers: presence.headers, timeoutMs: TIMEOUT_MS },
    );
    const count = response.deliveries.length;
    waitIds.noteResponse(ids, response);
    isMoreDue = response.moreDue;
    // A pull that finds several deliveries shows a busy queue, where pulling again is quicker than waiting to be woken.
    const isBusy = count > 1 && !isWaiting && !response.waitKept;
    if (count > 0 || response.waitKept)
      mayDelayAcks = response.mayDelayAcks && scheduler.prefetches && !isBusy;
    const waitedMs = response.waited ? durationMs(response.waited) : 0;
    options.onResponse(
      { ...response, mayDelayAcks },
      {
        sentAt: Math.min(sentAt + waitedMs, performance.now()),
        blockedMs: options.blockedMs() - blockedBefore,
        keptMs: Math.max(0, -waitedMs),
      },
    );
    return response;
  }

  async function pull({ maxRunLength = 1, ...counts }: Demand): Promise<void> {
    const carried = mayCarryAcks() ? acks.carry() : undefined;
    const runs = maxRunLength > 1 && { acceptsRuns: true, maxRunLength };
    const startedAt = performance.now();
    let response: PullDeliveriesResponse | undefined;
    try {
      const { ackIds = [], skippedAckIds = [] } = carried ?? {};
      response = await call({ subscription, ...counts, ...runs, ackIds, skippedAckIds }, givingUp);
      meanPullMs += 0.1 * (performance.now() - startedAt - meanPullMs);
    } finally {
      carried?.end(response?.expiredAckIds);
    }
  }

  /** Waits until deliveries are due. The counts limit what it may lease in a handover. */
  async function longPoll({ maxCount, prefetchCount }: Demand): Promise<void> {
    const startedAt = performance.now();
    const waitMs = startedAt < shortened.until ? shortened.waitMs : WAIT_MS;
    const request = { subscription, maxCount, prefetchCount, waitOnly: true, wait: durationFromMs(waitMs) };
    isWaiting = true;
    acks.schedule();
    try {
      const { deliveries } = await call(request, stopping);
      const hasEndedEarly = performance.now() - startedAt < waitMs / 2;
      // The pause prevents a busy loop, because a server that is shutting down ends every long poll at once.
      if (hasEndedEarly && !isMoreDue && deliveries.length === 0) await pause(backoffMs(0), stopping);
    } catch (error) {
      const halfMs = Math.floor((performance.now() - startedAt) / 2);
      // Weir's own errors have a reason, so a proxy may have cut this call off. If it did so after 10 s, the next long polls last 5 s.
      if (weirErrorOf(error)?.reason === undefined && halfMs >= MIN_WAIT_MS)
        shortened = { waitMs: Math.min(halfMs, waitMs), until: startedAt + SHORTENED_MS };
      throw error;
    } finally {
      isWaiting = false;
    }
  }

  /**
   * Gives running handlers a moment, so that one pull carries the results of all that finish together. A backlog is worth a
   * longer wait for quick handlers. Otherwise half of them would always be running, and each half would wait for the other's pull.
   */
  async function gatherResults(): Promise<void> {
    const timeUp = pause(isMoreDue ? scheduler.remainingMs(2 * meanPullMs) : 0).then(() => true);
    while (scheduler.isHandling()) if ((await Promise.race([timeUp, options.nextChange()])) === true) return;
  }

  async function run(): Promise<void> {
    const isStopping = (): boolean => stopping.aborted;
    let isOpen = false;
    void presence.keepAlive(() => isWaiting, stopping);
    while (!isStopping()) {
      const ackCount = mayCarryAcks() ? acks.ready : 0;
      const demand = scheduler.demand(ackCount);
      if (demand === undefined) {
        await options.nextChange();
        await gatherResults();
        continue;
      }
      const mustReport = waitIds.firstUnanswered() !== 0n || (ackCount > 0 && !acks.mayDelayAll());
      const shouldPull = isMoreDue || (mustReport && !waitIds.hasKeptWait());
      // A quick handler is about to finish. One pull can then acknowledge its event and get the next of its
      // key. Starting a long poll now would take three calls: the long poll, an acknowledgement and a pull.
      if (!shouldPull && !mayDelayAcks && scheduler.resultExpectedMs() > 0) {
        await Promise.race([options.nextChange(), pause(scheduler.resultExpectedMs())]);
        continue;
      }
      try {
        await (shouldPull ? pull(demand) : longPoll(demand));
      } catch (error) {
        waitIds.noteFailure();
        // The key may have been replaced during the long poll. The next pull shows whether there is a new one.
        const mayBeRotated = !shouldPull && weirErrorOf(error)?.code === Code.Unauthenticated;
        // The next call does not wait, so that onOpen is prompt.
        isMoreDue = true;
        if (mayBeRotated) continue;
        const retryAfterMs = isStopping() ? undefined : onFailure(error);
        if (retryAfterMs === undefined) return;
        isOpen = false;
        onLost(weirErrorOf(error)!);
        await pause(backoffMs(failures++, retryAfterMs), stopping);
        continue;
      }
      if (!isOpen) onOpen?.();
      [isOpen, failures] = [true, 0];
      await gatherResults();
    }
  }

  return {
    run,
    abandonedWaitId: () => waitIds.firstUnanswered(),
    carriesAcks: () => mayCarryAcks() && !isWaiting,
  };
}
