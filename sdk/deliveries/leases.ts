import { durationFromMs, timestampFromDate } from "@bufbuild/protobuf/wkt";
import { type CallOptions, type Client, Code, ConnectError } from "@connectrpc/connect";
import { type DeliveryService } from "../gen/weir/v1/delivery_pb.ts";
import { backoffMs } from "../rpc/retry.ts";
import { createTimers, pause, type Timer } from "../timers.ts";
import { describeError } from "./describe-error.ts";
import { PostponeDelivery, RejectDelivery, ReleaseDelivery, RetryDelivery } from "./errors.ts";
import { type EventLoopWatch } from "./event-loop.ts";
import { explainLoss } from "./lost-leases.ts";
import {
  createResultQueue,
  MAX_BATCH,
  type Receipt,
  type ResultQueue,
  type ResultQueueOptions,
} from "./result-queue.ts";

/** A lease is extended this many times within its duration, so that it survives a failed call. */
const EXTENSIONS_PER_LEASE = 3;
const ENDED = "The lease has ended.";

/** A pulled delivery's lease, which is extended until one of its methods is called. None of them rejects. */
export interface Lease {
  readonly ackId: string;
  readonly leaseMs: number;
  /** Aborted if the lease is abandoned, or has ended by Weir's word or by the local clock. */
  readonly signal: AbortSignal;
  /** Whether Weir granted or extended it so recently that its time cannot be up. If not, an extension is under way. */
  isConfirmed(): boolean;
  ack(): Promise<void>;
  /** Nacks, rejects, postpones or releases the delivery, depending on what its handler threw. */
  fail(thrown: unknown): Promise<void>;
  /** Gives the delivery back without using an attempt. */
  release(): Promise<void>;
  /** Aborts the signal and lets the lease expire. A result can still be sent. */
  abandon(reason: Error): void;
  /** Aborts the signal and reports the loss, because Weir says that the lease has ended. */
  lose(): void;
}

export interface LeaseOptions extends Omit<ResultQueueOptions, "send">, Pick<EventLoopWatch, "blockedMs"> {
  readonly service: Client<typeof DeliveryService>;
  readonly subscription: string;
}

/** The earliest start of a call's leases, by `performance.now()`, and how long the event loop was blocked during it. */
export interface CallTimes {
  readonly sentAt: number;
  readonly blockedMs: number;
}

/** The leases of one pull. The callbacks get an index into `ackIds`. */
export interface PulledLeases {
  readonly ackIds: readonly string[];
  readonly leaseMs: number;
  readonly pull: CallTimes;
  /** False for a server of Weir 0.6, which would hand a postponed delivery out again at once. */
  readonly mayPostpone: boolean;
  readonly mayDelayAcks: boolean;
  /** Called once for each lease that is lost. */
  readonly onLoss: (index: number, message: string) => void;
  /** Called if a postponement is refused, and becomes a failed attempt. */
  readonly onRefusal: (index: number, error: Error) => void;
}

/** The leases of one consumer. */
export interface LeaseKeeper {
  /** The acknowledgements that Weir does not have yet. */
  readonly acks: ResultQueue;
  /** Takes over the leases of a pull that has just returned. */
  keep(pulled: PulledLeases): Lease[];
  /** Asks Weir about leases whose deliveries have not begun, and aborts the signals of those that must not. It never rejects. */
  readonly recheck: (leases: readonly Lease[]) => Promise<void>;
  /** Cancels the results that are being sent, whose promises may then never settle, and sends no more. */
  close(): void;
}

type Response = { readonly expiredAckIds: readonly string[] } | undefined;

/** The start or the latest extension of a lease. */
interface Term {
  /** When its request was sent, by `performance.now()`. Weir cannot have begun the term earlier. */
  readonly sentAt: number;
  /** When the consumer gives the lease up. */
  readonly endsAt: number;
  /** The event loop's total blocked time when the term began. */
  readonly blockedMs: number;
}

export function createLeaseKeeper(options: LeaseOptions): LeaseKeeper {
  const { service, subscription, onFailure, blockedMs } = options;
  const timers = createTimers();
  // Each call has its own controller, because Node.js warns if one signal has many listeners.
  const calls = new Set<AbortController>();
  let isClosed = false;

  /** Resolves with the ack ids whose leases had ended. */
  async function send(call: (callOptions: CallOptions) => Promise<Response>): Promise<readonly string[]> {
    if (isClosed) return [];
    const controller = new AbortController();
    calls.add(controller);
    const response = await call({ signal: controller.signal }).finally(() => calls.delete(controller));
    return response?.expiredAckIds ?? [];
  }

  const acks = createResultQueue({
    ...options,
    send: (ackIds) => send((callOptions) => service.ackDeliveries({ subscription, ackIds }, callOptions)),
  });
  // Weir 0.5 cannot release, so there the leases are left to expire. A nack instead could use up the last
  // attempt of a delivery that no handler has seen.
  const releases = createResultQueue({
    ...options,
    expectsPull: () => false,
    send: (ackIds) =>
      send((callOptions) => ifImplemented(service.releaseDeliveries({ subscription, ackIds }, callOptions))),
  });

  async function nackOrReject(ackId: string, thrown: unknown, callOptions: CallOptions): Promise<Response> {
    const request = { subscription, ackIds: [ackId], error: describeError(thrown) };
    const rejected =
      thrown instanceof RejectDelivery &&
      (await ifImplemented(service.rejectDeliveries(request, callOptions)));
    if (rejected) return rejected;
    const delayMs = thrown instanceof RetryDelivery ? thrown.delayMs : undefined;
    const delay = delayMs === undefined ? {} : { delay: durationFromMs(Math.ceil(delayMs)) };
    return await service.nackDeliveries({ ...request, ...delay }, callOptions);
  }

  /** Resolves with the reason if Weir refuses, which must not stop the consumer as other permanent errors do. */
  async function postpone(
    ackId: string,
    { until, delayMs }: Pick<PostponeDelivery, "until" | "delayMs">,
    callOptions: CallOptions,
  ): Promise<Response | string> {
    // Weir 0.7 ignores the delay, so the time is always sent too.
    const delay = delayMs === undefined ? {} : { delay: durationFromMs(Math.ceil(delayMs)) };
    try {
      return await service.releaseDeliveries(
        { subscription, ackIds: [ackId], dueTime: timestampFromDate(until), ...delay },
        callOptions,
      );
    } catch (error) {
      const { code, rawMessage } = ConnectError.from(error);
      // With a transport that sends JSON, Weir 0.7 rejects the delay as an unknown field.
      if (code === Code.InvalidArgument && delayMs !== undefined)
        return await postpone(ackId, { until, delayMs: undefined }, callOptions);
      if (code === Code.InvalidArgument || code === Code.FailedPrecondition) return rawMessage;
      throw error;
    }
  }

  async function sendUntil(
    deadline: number,
    call: (callOptions: CallOptions) => Promise<Response>,
  ): Promise<Receipt> {
    for (let failures = 0; performance.now() < deadline; failures += 1) {
      try {
        const expired = await send(call);
        return expired.length === 0 ? "recorded" : failures === 0 ? "expired" : "unknown";
      } catch (error) {
        const retryAfterMs = isClosed ? undefined : onFailure(error);
        if (retryAfterMs === undefined) break;
        const delayMs = Math.min(backoffMs(failures, retryAfterMs), deadline - performance.now());
        await new Promise<void>((resolve) => timers.set(Math.max(0, delayMs), resolve));
      }
    }
    return "unknown";
  }

  // A batch can come from thousands of pulls, so this does not use their own extensions, which take a call each.
  async function recheck(leases: readonly Lease[]): Promise<void> {
    for (let start = 0; start < leases.length; start += MAX_BATCH) {
      const part = leases.slice(start, start + MAX_BATCH);
      const leaseMs = Math.max(...part.map((lease) => lease.leaseMs));
      const request = {
        subscription,
        ackIds: part.map(({ ackId }) => ackId),
        lease: durationFromMs(leaseMs),
      };
      let unwanted = part;
      await sendUntil(performance.now() + leaseMs, async (callOptions) => {
        const response = await service.extendLeases(request, callOptions);
        for (const lease of part) if (response.expiredAckIds.includes(lease.ackId)) lease.lose();
        unwanted = part.filter(({ ackId }) => response.cancellingAckIds.includes(ackId));
        return response;
      });
      for (const lease of unwanted) lease.abandon(new Error(ENDED));
    }
  }

  const keep: LeaseKeeper["keep"] = ({
    ackIds,
    leaseMs,
    pull,
    mayPostpone,
    mayDelayAcks,
    onLoss,
    onRefusal,
  }) => {
    const held = new Map(ackIds.map((ackId) => [ackId, new AbortController()]));
    const allEnded = new AbortController();
    const intervalMs = leaseMs / EXTENSIONS_PER_LEASE;
    let term: Term;
    let expiry: Timer | undefined;

    function beginTerm(next: Term): void {
      term = next;
      timers.clear(expiry);
      if (held.size === 0) return;
      expiry = timers.set(Math.max(0, term.endsAt - performance.now()), () => {
        for (const ackId of held.keys()) lose(ackId, true);
      });
    }

    /** Stops extending a lease. Returns false if it had stopped already. */
    function drop(ackId: string, reason?: Error): boolean {
      if (reason !== undefined) held.get(ackId)?.abort(reason);
      if (!held.delete(ackId)) return false;
      if (held.size === 0) {
        timers.clear(expiry);
        allEnded.abort();
      }
      return true;
    }

    function lose(ackId: string, hasRunOut: boolean): void {
      if (drop(ackId, new Error(ENDED))) report(ackId, term, hasRunOut);
    }

    function report(ackId: string, last: Term, hasRunOut: boolean): void {
      onLoss(
        ackIds.indexOf(ackId),
        explainLoss({ leaseMs, hasRunOut, blockedMs: blockedMs() - last.blockedMs }),
      );
    }

    async function extendWhileHeld(firstDelayMs: number): Promise<void> {
      const { signal } = allEnded;
      for (let delayMs = firstDelayMs, failures = 0; ;) {
        await pause(delayMs, signal);
        if (signal.aborted) return;
        try {
          const sentAt = performance.now();
          const next = { sentAt, endsAt: sentAt + leaseMs, blockedMs: blockedMs() };
          const request = { subscription, ackIds: [...held.keys()], lease: durationFromMs(leaseMs) };
          const { expiredAckIds } = await service.extendLeases(request, { signal });
          for (const ackId of expiredAckIds) lose(ackId, performance.now() >= term.sentAt + leaseMs);
          beginTerm(next);
          [delayMs, failures] = [Math.max(0, sentAt + intervalMs - performance.now()), 0];
        } catch (error) {
          if (held.size === 0) return;
          const retryAfterMs = onFailure(error);
          if (retryAfterMs === undefined)
            for (const ackId of held.keys()) drop(ackId, new Error("The lease cannot be extended."));
          delayMs = Math.min(intervalMs, backoffMs(failures++, retryAfterMs));
        }
      }
    }

    /** Sends a result even if the lease has run out, because Weir accepts it until it has recorded the expiry. */
    async function end(ackId: string, sendResult: (deadline: number) => Promise<Receipt>): Promise<void> {
      const [wasHeld, last] = [drop(ackId), term];
      const receipt = await sendResult(performance.now() + leaseMs);
      if (!wasHeld || receipt === "recorded") return;
      const hasRunOut = performance.now() >= last.sentAt + leaseMs;
      if (receipt === "expired" || hasRunOut) report(ackId, last, hasRunOut);
    }

    function fail(ackId: string, thrown: unknown, deadline: number): Promise<Receipt> {
      if (thrown instanceof ReleaseDelivery) return releases.add(ackId, deadline);
      let error = thrown;
      return sendUntil(deadline, async (callOptions) => {
        if (error instanceof PostponeDelivery) {
          const response = mayPostpone
            ? await postpone(ackId, error, callOptions)
            : "It needs Weir 0.7 or newer.";
          if (typeof response !== "string") return response;
          error = new Error(`The delivery cannot be postponed. ${response}`);
          onRefusal(ackIds.indexOf(ackId), error as Error);
        }
        return await nackOrReject(ackId, error, callOptions);
      });
    }

    // Estimates how much of the leases has passed. Weir began them just before it responded, so allow a tenth
    // of a lease for the response to arrive, plus any time that the event loop was blocked. The time of a slow
    // call may instead have gone into its response, so only an extension shows whether those leases still hold.
    const durationMs = performance.now() - pull.sentAt;
    const elapsedMs = Math.min(durationMs, pull.blockedMs + leaseMs / 10);
    beginTerm({
      sentAt: pull.sentAt,
      endsAt: performance.now() - elapsedMs + leaseMs,
      blockedMs: blockedMs() - pull.blockedMs,
    });
    void extendWhileHeld(Math.max(0, intervalMs - durationMs));
    return Array.from(held, ([ackId, { signal }]) => ({
      ackId,
      leaseMs,
      signal,
      isConfirmed: () => performance.now() < term.sentAt + leaseMs,
      ack: () => end(ackId, (deadline) => acks.add(ackId, deadline, mayDelayAcks)),
      fail: (thrown) => end(ackId, (deadline) => fail(ackId, thrown, deadline)),
      release: () => end(ackId, (deadline) => releases.add(ackId, deadline)),
      abandon: (reason) => void drop(ackId, reason),
      lose: () => lose(ackId, performance.now() >= term.sentAt + leaseMs),
    }));
  };

  return {
    acks,
    keep,
    recheck,
    close() {
      isClosed = true;
      timers.clearAll();
      acks.close();
      releases.close();
      for (const call of calls) call.abort();
    },
  };
}

/** Waits for a call. Returns undefined instead of rejecting if the server lacks the method. */
async function ifImplemented(call: Promise<Response>): Promise<Response> {
  try {
    return await call;
  } catch (error) {
    if (ConnectError.from(error).code === Code.Unimplemented) return undefined;
    throw error;
  }
}
