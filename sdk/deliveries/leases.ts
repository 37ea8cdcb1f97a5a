import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { type DeliveryService } from "../gen/weir/v1/delivery_pb.ts";
import { backoffMs } from "../rpc/retry.ts";
import { createBatcher } from "./batcher.ts";
import { pause } from "../timers.ts";

/** The most deliveries or ack ids in one call. */
export const MAX_BATCH = 500;
/** Weir keeps 4 KiB. */
const MAX_ERROR_LENGTH = 4_096;
/** A lease is extended this many times within its duration, so that it survives a failed call. */
const EXTENSIONS_PER_LEASE = 3;

/** A pulled delivery that is held until it is acked or nacked. Neither method rejects. */
export interface Lease {
  /** Aborted if the lease is lost or reaches its time limit. */
  readonly signal: AbortSignal;
  ack(): Promise<void>;
  nack(error: string): Promise<void>;
}

export interface LeaseOptions {
  readonly service: Client<typeof DeliveryService>;
  readonly subscription: string;
  /** How long a lease is extended at most. */
  readonly maxLeaseMs: number;
  /** Called for each failed call. Returns the delay that the server asked for, or undefined if a retry would not help. */
  readonly onFailure: (error: unknown) => number | undefined;
}

/** Returns a function that takes over the leases of one pull, and extends them until they are acked or nacked. */
export function createLeaseKeeper(
  options: LeaseOptions,
): (ackIds: readonly string[], leaseMs: number) => Lease[] {
  const { service, subscription, maxLeaseMs, onFailure } = options;
  const ack = createBatcher(MAX_BATCH, (ackIds: string[]) => service.ackDeliveries({ subscription, ackIds }));

  return (ackIds, leaseMs) => {
    const started = performance.now();
    const running = new Map(ackIds.map((ackId) => [ackId, new AbortController()]));
    const allSettled = new AbortController();
    const intervalMs = leaseMs / EXTENSIONS_PER_LEASE;

    function release(ackId: string, reason?: string): void {
      if (reason !== undefined) running.get(ackId)?.abort(new Error(reason));
      running.delete(ackId);
      if (running.size === 0) allSettled.abort();
    }

    async function extendWhileRunning(): Promise<void> {
      const { signal } = allSettled;
      for (let delayMs = intervalMs, failures = 0; ;) {
        await pause(Math.min(delayMs, started + maxLeaseMs - performance.now()), signal);
        if (performance.now() - started >= maxLeaseMs)
          for (const ackId of running.keys()) release(ackId, `The handler ran longer than ${maxLeaseMs} ms.`);
        if (signal.aborted) return;
        try {
          const request = { subscription, ackIds: [...running.keys()], lease: durationFromMs(leaseMs) };
          const { expiredAckIds } = await service.extendLeases(request, { signal });
          for (const ackId of expiredAckIds) release(ackId, "The lease has ended.");
          [delayMs, failures] = [intervalMs, 0];
        } catch (error) {
          if (running.size === 0) return;
          const retryAfterMs = onFailure(error);
          if (retryAfterMs === undefined)
            for (const ackId of running.keys()) release(ackId, "The lease cannot be extended.");
          delayMs = Math.min(intervalMs, backoffMs(failures++, retryAfterMs));
        }
      }
    }

    /** Retries until the lease must have expired. Weir then hands the delivery out again. */
    async function end(ackId: string, call: () => Promise<unknown>): Promise<void> {
      release(ackId);
      const expiry = performance.now() + leaseMs;
      for (let failures = 0; performance.now() < expiry; failures += 1) {
        try {
          await call();
          return;
        } catch (error) {
          const retryAfterMs = onFailure(error);
          if (retryAfterMs === undefined) return;
          await pause(Math.min(backoffMs(failures, retryAfterMs), expiry - performance.now()));
        }
      }
    }

    void extendWhileRunning();
    return Array.from(running, ([ackId, { signal }]) => ({
      signal,
      ack: () => end(ackId, () => ack(ackId)),
      nack(text) {
        const error = text.slice(0, MAX_ERROR_LENGTH).toWellFormed();
        return end(ackId, () => service.nackDeliveries({ subscription, ackIds: [ackId], error }));
      },
    }));
  };
}
