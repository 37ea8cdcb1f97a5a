import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type CallOptions, type Client, Code, ConnectError } from "@connectrpc/connect";
import { type DeliveryService } from "../gen/weir/v1/delivery_pb.ts";
import { backoffMs } from "../rpc/retry.ts";
import { createTimers, pause } from "../timers.ts";
import { createBatcher } from "./batcher.ts";
import { RejectDelivery, ReleaseDelivery, RetryDelivery } from "./errors.ts";

/** The most deliveries or ack ids in one call. */
export const MAX_BATCH = 500;
/** Weir keeps 4 KiB. */
const MAX_ERROR_LENGTH = 4_096;
/** A lease is extended this many times within its duration, so that it survives a failed call. */
const EXTENSIONS_PER_LEASE = 3;
const ENDED = "The lease has ended.";

/** A pulled delivery's lease, which is extended until one of its methods is called. None of them rejects. */
export interface Lease {
  /** Aborted if the lease is abandoned, or has ended by Weir's word or by the local clock. */
  readonly signal: AbortSignal;
  ack(): Promise<void>;
  /** Nacks, rejects or releases the delivery, depending on what its handler threw. */
  fail(thrown: unknown): Promise<void>;
  /** Gives the delivery back without using an attempt. */
  release(): Promise<void>;
  /** Aborts the signal and lets the lease expire. A result can still be sent. */
  abandon(reason: Error): void;
}

export interface LeaseOptions {
  readonly service: Client<typeof DeliveryService>;
  readonly subscription: string;
  /** Called for each failed call. Returns the delay that the server asked for, or undefined if a retry would not help. */
  readonly onFailure: (error: unknown) => number | undefined;
}

/** The leases of one consumer. */
export interface LeaseKeeper {
  /** Takes over the leases of a pull that has just returned after `pullMs`. */
  keep(ackIds: readonly string[], leaseMs: number, pullMs: number): Lease[];
  /** Cancels the results that are being sent, whose promises may then never settle, and sends no more. */
  close(): void;
}

export function createLeaseKeeper({ service, subscription, onFailure }: LeaseOptions): LeaseKeeper {
  const timers = createTimers();
  // Node.js would warn about a shared signal's many listeners.
  const calls = new Set<AbortController>();
  let isClosed = false;

  async function send(call: (options: CallOptions) => Promise<unknown>): Promise<void> {
    if (isClosed) return;
    const controller = new AbortController();
    calls.add(controller);
    await call({ signal: controller.signal }).finally(() => calls.delete(controller));
  }

  const ack = createBatcher(MAX_BATCH, (ackIds: string[]) =>
    send((options) => service.ackDeliveries({ subscription, ackIds }, options)),
  );
  // If the call reaches a server of Weir 0.5, the leases expire. A nack could fail a delivery that no handler has seen.
  const release = createBatcher(MAX_BATCH, (ackIds: string[]) =>
    send((options) => isImplemented(service.releaseDeliveries({ subscription, ackIds }, options))),
  );

  async function fail(ackId: string, thrown: unknown, options: CallOptions): Promise<void> {
    if (thrown instanceof ReleaseDelivery) return await release(ackId);
    const error = describe(thrown).slice(0, MAX_ERROR_LENGTH).toWellFormed();
    const request = { subscription, ackIds: [ackId], error };
    if (thrown instanceof RejectDelivery && (await isImplemented(service.rejectDeliveries(request, options))))
      return;
    const delayMs = thrown instanceof RetryDelivery ? thrown.delayMs : undefined;
    const delay = delayMs === undefined ? {} : { delay: durationFromMs(Math.ceil(delayMs)) };
    await service.nackDeliveries({ ...request, ...delay }, options);
  }

  function keep(ackIds: readonly string[], leaseMs: number, pullMs: number): Lease[] {
    const held = new Map(ackIds.map((ackId) => [ackId, new AbortController()]));
    const allEnded = new AbortController();
    const intervalMs = leaseMs / EXTENSIONS_PER_LEASE;
    // The leases began at some time during the pull, and near its end if it waited.
    let expiry = timers.set(leaseMs - Math.min(pullMs, leaseMs / 10), dropAll);

    function drop(ackId: string, reason?: Error): void {
      if (reason !== undefined) held.get(ackId)?.abort(reason);
      held.delete(ackId);
      if (held.size > 0) return;
      timers.clear(expiry);
      allEnded.abort();
    }

    function dropAll(reason: string = ENDED): void {
      for (const ackId of held.keys()) drop(ackId, new Error(reason));
    }

    async function extendWhileHeld(): Promise<void> {
      const { signal } = allEnded;
      for (let delayMs = intervalMs, failures = 0; ;) {
        await pause(delayMs, signal);
        if (signal.aborted) return;
        try {
          const sentAt = performance.now();
          const request = { subscription, ackIds: [...held.keys()], lease: durationFromMs(leaseMs) };
          const { expiredAckIds } = await service.extendLeases(request, { signal });
          const elapsedMs = performance.now() - sentAt;
          timers.clear(expiry);
          if (held.size > 0) expiry = timers.set(Math.max(0, leaseMs - elapsedMs), dropAll);
          for (const ackId of expiredAckIds) drop(ackId, new Error(ENDED));
          [delayMs, failures] = [Math.max(0, intervalMs - elapsedMs), 0];
        } catch (error) {
          if (held.size === 0) return;
          const retryAfterMs = onFailure(error);
          if (retryAfterMs === undefined) dropAll("The lease cannot be extended.");
          delayMs = Math.min(intervalMs, backoffMs(failures++, retryAfterMs));
        }
      }
    }

    /** Retries for the length of a lease, even if it has run out: Weir accepts a result until it has recorded the expiry. */
    async function end(ackId: string, call: () => Promise<unknown>): Promise<void> {
      drop(ackId);
      const deadline = performance.now() + leaseMs;
      for (let failures = 0; performance.now() < deadline; failures += 1) {
        try {
          await call();
          return;
        } catch (error) {
          const retryAfterMs = isClosed ? undefined : onFailure(error);
          if (retryAfterMs === undefined) return;
          const delayMs = Math.min(backoffMs(failures, retryAfterMs), deadline - performance.now());
          await new Promise<void>((resolve) => timers.set(Math.max(0, delayMs), resolve));
        }
      }
    }

    void extendWhileHeld();
    return Array.from(held, ([ackId, { signal }]) => ({
      signal,
      ack: () => end(ackId, () => ack(ackId)),
      fail: (thrown) => end(ackId, () => send((options) => fail(ackId, thrown, options))),
      release: () => end(ackId, () => release(ackId)),
      abandon: (reason) => drop(ackId, reason),
    }));
  }

  return {
    keep,
    close() {
      isClosed = true;
      timers.clearAll();
      for (const call of calls) call.abort();
    },
  };
}

/** Waits for a call. Returns false instead of rejecting if the server lacks the method. */
async function isImplemented(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (ConnectError.from(error).code === Code.Unimplemented) return false;
    throw error;
  }
}

/** Any value can be thrown, and some cannot be converted to a string. */
function describe(error: unknown): string {
  try {
    if (error instanceof Error || typeof error === "string") return String(error);
    return `The handler threw ${JSON.stringify(error)}`;
  } catch {
    return "The handler failed.";
  }
}
