import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { checkKeys } from "../check-keys.ts";
import { type DeliveryService } from "../gen/weir/v1/delivery_pb.ts";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import { createTimers, pause } from "../timers.ts";
import { bindHandler, type ConsumedDelivery, type ConsumeHandler } from "./handler.ts";
import { createLeaseKeeper } from "./leases.ts";
import { createScheduler, type Demand } from "./scheduler.ts";

export type { ConsumedDelivery, ConsumeHandler };

/** Options of `consume`. */
export interface ConsumeOptions {
  /**
   * The most deliveries held at once, from their pull to their acknowledgement. By default, ten handlers run at once, and up
   * to 500 more deliveries are prefetched if the handlers are quick.
   */
  readonly concurrency?: number | undefined;
  /** Aborting it stops pulling. `consume` resolves once the running handlers have finished and Weir has their results. */
  readonly signal?: AbortSignal | undefined;
  /** How long stopping may take, in milliseconds. Handlers that are still running are then abandoned. Default: no limit. */
  readonly stopTimeoutMs?: number | undefined;
  /**
   * How long a handler may run, in milliseconds. Default one hour. It is then abandoned: its signal aborts, its lease is left
   * to expire, and it no longer counts towards `concurrency` or delays stopping.
   */
  readonly maxLeaseMs?: number | undefined;
  /** Called with whatever a handler throws, and when one is abandoned. Default: write to `console.error`. */
  readonly onError?: ((error: unknown, delivery: ConsumedDelivery) => unknown) | undefined;
  /** Called when the first pull succeeds, and again after each outage. */
  readonly onOpen?: (() => void) | undefined;
  /** Called for each failed pull that will be retried. Default: write to `console.error`, at most once a minute. */
  readonly onLost?: ((error: WeirError) => void) | undefined;
}

/** Shorter than the idle timeout of common proxies. */
const WAIT_MS = 20_000;
const PULL_TIMEOUT_MS = WAIT_MS + 10_000;
/** How long stopping waits for a pull from a backlog. Cancelling it could leave deliveries leased to nobody. */
const LAST_PULL_MS = 2_000;
const OUTAGE_LOG_MS = 60_000;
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
  checkKeys(options, ["concurrency", "maxLeaseMs", "signal", "stopTimeoutMs", "onError", "onOpen", "onLost"]);
  const {
    concurrency,
    maxLeaseMs = 3_600_000,
    signal,
    stopTimeoutMs = Infinity,
    onError,
    onOpen,
    onLost = createOutageLog(name),
  } = options;
  if (typeof name !== "string") throw new TypeError("name must be the id or name of a subscription");
  if (typeof handler !== "function") throw new TypeError("handler must be a function");
  if (onError !== undefined && typeof onError !== "function")
    throw new TypeError("onError must be a function");
  if (concurrency !== undefined && (!Number.isInteger(concurrency) || concurrency < 1))
    throw new RangeError(`concurrency must be an integer of at least 1, not ${JSON.stringify(concurrency)}`);
  if (!(maxLeaseMs >= 1)) throw new RangeError(`maxLeaseMs must be at least 1, not ${maxLeaseMs}`);
  if (typeof stopTimeoutMs !== "number" || !(stopTimeoutMs >= 0))
    throw new RangeError(`stopTimeoutMs must be a number of at least 0, not ${stopTimeoutMs}`);

  const subscription = name.includes("/") ? name : `subscriptions/${name}`;
  const stopping = new AbortController();
  const pulling = new AbortController();
  const timers = createTimers();
  const permanentErrors: unknown[] = [];
  const prepareCall = bindHandler(handler, onError);
  const leases = createLeaseKeeper({ service, subscription, onFailure });
  let onChange = (): void => {};
  const scheduler = createScheduler({ concurrency, maxLeaseMs, onChange: () => onChange() });
  const nextChange = (): Promise<void> => new Promise((resolve) => (onChange = resolve));
  let hasBacklog = false;
  let isOverdue = false;
  const isDone = (): boolean => isOverdue || scheduler.isIdle();

  function stop(): void {
    if (stopping.signal.aborted) return;
    stopping.abort();
    if (hasBacklog) timers.set(LAST_PULL_MS, () => pulling.abort());
    else pulling.abort();
    timers.set(stopTimeoutMs, () => {
      isOverdue = true;
      pulling.abort();
      onChange();
    });
    scheduler.stop();
  }

  function onFailure(error: unknown): number | undefined {
    const decoded = weirErrorOf(error);
    if (decoded && (isRetryable(decoded, hasFreshTokens) || TRANSIENT_REASONS.includes(decoded.reason)))
      return decoded.retryAfterMs ?? 0;
    permanentErrors.push(error);
    stop();
    return undefined;
  }

  /** Resolves with the number of deliveries that it got. */
  async function pull(demand: Demand, waitMs: number): Promise<number> {
    const sentAt = performance.now();
    const { deliveries, lease, mayPrefetch } = await service.pullDeliveries(
      { subscription, ...demand, wait: durationFromMs(waitMs) },
      { signal: pulling.signal, timeoutMs: PULL_TIMEOUT_MS },
    );
    hasBacklog = deliveries.length >= demand.maxCount;
    if (deliveries.length === 0) return 0;
    const receivedAt = performance.now();
    const kept = leases.keep(
      deliveries.map(({ ackId }) => ackId),
      durationMs(lease!),
      receivedAt - sentAt,
    );
    scheduler.add(
      deliveries.map((pulled, index) => ({
        name: pulled.name,
        isIsolated: pulled.isolated,
        mayRelease: mayPrefetch,
        receivedAt,
        lease: kept[index]!,
        call: prepareCall(pulled, kept[index]!.signal),
      })),
    );
    return deliveries.length;
  }

  async function pullUntilStopped(): Promise<void> {
    const isStopping = (): boolean => stopping.signal.aborted;
    let isOpen = false;
    let failures = 0;
    while (!isStopping()) {
      const demand = scheduler.demand();
      if (demand === undefined) {
        await nextChange();
        // So that one pull asks for all the slots that become free together.
        await pause(0);
        continue;
      }
      // The first pull does not wait either, so that onOpen is prompt.
      const waitMs = isOpen && !hasBacklog ? WAIT_MS : 0;
      let count: number;
      try {
        count = await pull(demand, waitMs);
      } catch (error) {
        const retryAfterMs = isStopping() ? undefined : onFailure(error);
        if (retryAfterMs === undefined) return;
        isOpen = false;
        onLost(weirErrorOf(error)!);
        await pause(backoffMs(failures++, retryAfterMs), stopping.signal);
        continue;
      }
      if (!isOpen) onOpen?.();
      // A server that is shutting down ends every wait at once.
      else if (count === 0 && waitMs > 0) await pause(backoffMs(0), stopping.signal);
      [isOpen, failures] = [true, 0];
    }
  }

  signal?.addEventListener("abort", stop);
  if (signal?.aborted === true) stop();
  try {
    await pullUntilStopped();
  } finally {
    signal?.removeEventListener("abort", stop);
    stop();
    while (!isDone()) await nextChange();
    timers.clearAll();
    leases.close();
    scheduler.abandonAll(
      new Error(`The handler was still running ${stopTimeoutMs} ms after the consumer was stopped.`),
    );
  }
  if (permanentErrors.length > 0) throw permanentErrors[0];
}

/** Without it, a consumer with a wrong URL would look like one with nothing to do. */
function createOutageLog(name: string): (error: WeirError) => void {
  let loggedAt = -Infinity;
  return ({ message }) => {
    if (performance.now() - loggedAt < OUTAGE_LOG_MS) return;
    loggedAt = performance.now();
    // oxlint-disable-next-line no-console -- It is the only log that every runtime has.
    console.error("Weir: cannot pull from %s, and will keep trying: %s", name, message);
  };
}
