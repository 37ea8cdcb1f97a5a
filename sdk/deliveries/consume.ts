import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { checkKeys } from "../check-keys.ts";
import { type PlainEvent, toPlainEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { type DeliveryService, type PulledDelivery } from "../gen/weir/v1/delivery_pb.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import { createLeaseKeeper, type Lease, MAX_BATCH } from "./leases.ts";
import { pause } from "../timers.ts";

/** The delivery that a handler is working on. */
export interface ConsumedDelivery {
  /** "subscriptions/{id}/deliveries/{id}". It is the same for every attempt. */
  readonly name: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The event as a message. `dataOf(message.cloudEvent)` returns the exact payload bytes. */
  readonly message: Event;
  /** Aborted if the lease is lost or reaches `maxLeaseMs`. Another consumer may then receive the event. */
  readonly signal: AbortSignal;
}

/** Processes one event. Returning acknowledges it. Throwing records a failed attempt, which Weir retries. */
export type ConsumeHandler<Data = unknown, Events = unknown> = (
  event: TypedEvent<Events, PlainEvent<Data>>,
  delivery: ConsumedDelivery,
) => unknown;

/** Options of `consume`. */
export interface ConsumeOptions {
  /** The most deliveries held at once. Default 10. */
  readonly concurrency?: number | undefined;
  /** Aborting it stops pulling. `consume` resolves once the running handlers have finished and been reported. */
  readonly signal?: AbortSignal | undefined;
  /** How long a running handler's lease is extended, in milliseconds. Default one hour. */
  readonly maxLeaseMs?: number | undefined;
  /** Called when the first pull succeeds, and again after each outage. */
  readonly onOpen?: (() => void) | undefined;
  /** Called for each failed pull that will be retried. */
  readonly onLost?: ((error: WeirError) => void) | undefined;
}

/** Shorter than the idle timeout of common proxies. */
const WAIT_MS = 20_000;
const PULL_TIMEOUT_MS = WAIT_MS + 10_000;
/** Reasons that carry no RetryInfo but are not caused by the request. */
const TRANSIENT_REASONS: readonly unknown[] = ["INTERNAL", "CANCELLED"];

/** Implements `consume`. `hasFreshTokens` means that each call gets a new token, so an expired one is worth a retry. */
export async function consume<Data>(
  service: Client<typeof DeliveryService>,
  name: string,
  handler: ConsumeHandler<Data>,
  options: ConsumeOptions = {},
  hasFreshTokens = false,
): Promise<void> {
  checkKeys(options, ["concurrency", "maxLeaseMs", "signal", "onOpen", "onLost"]);
  const { concurrency = 10, maxLeaseMs = 3_600_000, signal, onOpen, onLost } = options;
  if (typeof handler !== "function") throw new TypeError("handler must be a function");
  if (!Number.isInteger(concurrency) || concurrency < 1)
    throw new RangeError(`concurrency must be an integer of at least 1, not ${concurrency}`);
  if (!(maxLeaseMs >= 1)) throw new RangeError(`maxLeaseMs must be at least 1, not ${maxLeaseMs}`);

  const subscription = name.includes("/") ? name : `subscriptions/${name}`;
  const stopping = new AbortController();
  const stop = (): void => stopping.abort();
  const inFlight = new Set<Promise<void>>();
  const permanentErrors: unknown[] = [];
  let onSlotFree = (): void => {};

  function onFailure(error: unknown): number | undefined {
    const decoded = weirErrorOf(error);
    if (decoded && (isRetryable(decoded, hasFreshTokens) || TRANSIENT_REASONS.includes(decoded.reason)))
      return decoded.retryAfterMs ?? 0;
    permanentErrors.push(error);
    stop();
    return undefined;
  }
  const keepLeases = createLeaseKeeper({ service, subscription, maxLeaseMs, onFailure });

  async function handle({ name: delivery, attempt, event }: PulledDelivery, lease: Lease): Promise<void> {
    try {
      await handler(toPlainEvent(event!), { name: delivery, attempt, message: event!, signal: lease.signal });
    } catch (error) {
      return await lease.nack(describe(error));
    }
    await lease.ack();
  }

  /** Resolves with the number of deliveries that were started. */
  async function pull(waitMs: number): Promise<number> {
    const maxCount = Math.min(concurrency - inFlight.size, MAX_BATCH);
    const { deliveries, lease } = await service.pullDeliveries(
      { subscription, maxCount, wait: durationFromMs(waitMs) },
      { signal: stopping.signal, timeoutMs: PULL_TIMEOUT_MS },
    );
    const ackIds = deliveries.map(({ ackId }) => ackId);
    if (ackIds.length === 0) return 0;
    for (const [index, each] of keepLeases(ackIds, durationMs(lease!)).entries()) {
      const handled = handle(deliveries[index]!, each).then(() => {
        inFlight.delete(handled);
        // Later, so that one pull asks for all the slots that a batch of acks frees.
        setTimeout(onSlotFree);
      });
      inFlight.add(handled);
    }
    return ackIds.length;
  }

  async function pullUntilStopped(): Promise<void> {
    const isStopping = (): boolean => stopping.signal.aborted;
    let isOpen = false;
    let failures = 0;
    while (!isStopping()) {
      if (inFlight.size >= concurrency) {
        await new Promise<void>((resolve) => (onSlotFree = resolve));
        continue;
      }
      let count: number;
      try {
        // The first pull does not wait, so that onOpen is prompt.
        count = await pull(isOpen ? WAIT_MS : 0);
      } catch (error) {
        const retryAfterMs = isStopping() ? undefined : onFailure(error);
        if (retryAfterMs === undefined) return;
        isOpen = false;
        onLost?.(weirErrorOf(error)!);
        await pause(backoffMs(failures++, retryAfterMs), stopping.signal);
        continue;
      }
      if (!isOpen) onOpen?.();
      // A server that is shutting down ends every wait at once.
      else if (count === 0) await pause(backoffMs(0), stopping.signal);
      [isOpen, failures] = [true, 0];
    }
  }

  signal?.addEventListener("abort", stop);
  if (signal?.aborted === true) stop();
  try {
    await pullUntilStopped();
  } finally {
    signal?.removeEventListener("abort", stop);
    await Promise.all(inFlight);
  }
  if (permanentErrors.length > 0) throw permanentErrors[0];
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
