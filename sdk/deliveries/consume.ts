import { durationMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { CONSUMER_TEXT_RULE, isConsumerText } from "../../lib/core/subscriptions/consumer.ts";
import { checkKeys } from "../check-keys.ts";
import { type DeliveryService, type PullDeliveriesResponse } from "../gen/weir/v1/delivery_pb.ts";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { isRetryable } from "../rpc/retry.ts";
import { createTimers } from "../timers.ts";
import { type Batcher } from "./batcher.ts";
import { watchEventLoop } from "./event-loop.ts";
import { bindHandler, type ConsumedDelivery, type ConsumeHandler } from "./handler.ts";
import { type CallTimes, createLeaseKeeper } from "./leases.ts";
import { createLossLog } from "./lost-leases.ts";
import { createPresence } from "./presence.ts";
import { createPullLoop } from "./pull-loop.ts";
import { createScheduler, type Task } from "./scheduler.ts";

// The consumer. It pulls deliveries, runs a handler for each, and tells Weir the results.
// docs/internals/walkthroughs/consume.md follows one from its start to its stop. This file connects three parts:
//
// - The pull loop fetches deliveries, and waits when none is due (pull-loop.ts). It leaves out the request fields that
//   an older server lacks (server-support.ts).
// - The scheduler decides when a handler begins, and how many deliveries to fetch (scheduler.ts). handler.ts calls the
//   application's code.
// - The lease keeper extends each lease until its delivery has a result, and then sends that (leases.ts).
//   Acknowledgements and releases go in batches (result-queue.ts).
//
// A "task" in this folder is a pulled delivery with its lease and its handler's call. A "run" is a series of deliveries
// with one order key that were pulled together, and must be handled in order.
//
// presence.ts tells Weir that the consumer is alive, or that it stops. `consumeBatch` is the same consumer with a
// batcher, which gives several tasks to one call of the handler (consume-batch.ts, batcher.ts).

export type { ConsumedDelivery, ConsumeHandler };

/** Options of `consume`. */
export interface ConsumeOptions {
  /** What Weir lists this consumer as. Consumers with the same name are listed once. Default: the host and process id. */
  readonly name?: string | undefined;
  /**
   * How many handlers run at once. Default 10. Setting it turns prefetching off: the consumer then has at most this many
   * unacknowledged deliveries, so each handler waits for Weir between two events. Add `prefetch: true` to keep quick ones busy.
   */
  readonly concurrency?: number | undefined;
  /**
   * Fetches ahead at any `concurrency`, which makes quick handlers several times faster. It is on by default unless
   * `concurrency` is set, and does nothing if the subscription has a maximum age, a limit or coalescing. The consumer holds what its handlers
   * can finish in 200 ms, up to 500 deliveries, and gives back what has not begun in half a second.
   *
   * If you set it to true, consecutive events of an ordered key also come together, and run one after another. A crash can
   * then repeat several of them, so a handler can see 1, 2, 3, 1, 2, 3, each as attempt 1.
   */
  readonly prefetch?: boolean | undefined;
  /** Aborting it stops pulling. `consume` resolves once the running handlers have finished and Weir has their results. */
  readonly signal?: AbortSignal | undefined;
  /** How long stopping may take, in milliseconds. Handlers that are still running are then abandoned. Default: no limit. */
  readonly stopTimeoutMs?: number | undefined;
  /**
   * How long a handler may run, in milliseconds. Default one hour. It is then abandoned: its signal aborts, its lease is left
   * to expire, and it no longer counts towards `concurrency` or delays stopping.
   */
  readonly maxLeaseMs?: number | undefined;
  /** Called with whatever a handler throws, when one is abandoned, and when a lease is lost. Default: write to `console.error`. */
  readonly onError?: ((error: unknown, delivery: ConsumedDelivery) => unknown) | undefined;
  /** Called when the first pull succeeds, and again after each outage. */
  readonly onOpen?: (() => void) | undefined;
  /** Called for each failed pull that will be retried. Default: write to `console.error`, at most once a minute. */
  readonly onLost?: ((error: WeirError) => void) | undefined;
}

/** The keys of {@link ConsumeOptions}. */
export const CONSUME_KEYS: readonly string[] = [
  "name",
  "concurrency",
  "prefetch",
  "maxLeaseMs",
  "signal",
  "stopTimeoutMs",
  "onError",
  "onOpen",
  "onLost",
];

/** How long stopping waits for a pull. Cancelling it could leave deliveries leased to nobody. */
const LAST_PULL_MS = 5_000;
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
  batcher?: Batcher,
): Promise<void> {
  checkKeys(options, CONSUME_KEYS);
  const {
    name: consumerName,
    concurrency,
    prefetch,
    maxLeaseMs = 3_600_000,
    signal,
    stopTimeoutMs = Infinity,
    onError,
    onOpen,
    onLost = createOutageLog(name),
  } = options;
  if (typeof name !== "string") throw new TypeError("name must be the id or name of a subscription");
  if (consumerName !== undefined && !(typeof consumerName === "string" && isConsumerText(consumerName)))
    throw new TypeError(`The option name must be a string of ${CONSUMER_TEXT_RULE}`);
  if (typeof handler !== "function") throw new TypeError("handler must be a function");
  if (onError !== undefined && typeof onError !== "function")
    throw new TypeError("onError must be a function");
  if (concurrency !== undefined && (!Number.isInteger(concurrency) || concurrency < 1))
    throw new RangeError(
      `concurrency must be an integer of at least 1, not ${typeof concurrency === "number" ? concurrency : JSON.stringify(concurrency)}`,
    );
  if (prefetch !== undefined && typeof prefetch !== "boolean")
    throw new TypeError(
      "prefetch must be true or false. The consumer chooses the number of deliveries itself.",
    );
  if (!(maxLeaseMs >= 1)) throw new RangeError(`maxLeaseMs must be at least 1, not ${maxLeaseMs}`);
  if (typeof stopTimeoutMs !== "number" || !(stopTimeoutMs >= 0))
    throw new RangeError(`stopTimeoutMs must be a number of at least 0, not ${stopTimeoutMs}`);
  if (signal?.aborted === true) return;

  const subscription = name.includes("/") ? name : `subscriptions/${name}`;
  const stopping = new AbortController();
  const givingUp = new AbortController();
  const timers = createTimers();
  const permanentErrors: unknown[] = [];
  const prepareCall = bindHandler(handler, onError);
  const logLoss = createLossLog();
  const eventLoop = watchEventLoop();
  const { blockedMs } = eventLoop;
  const shared = { service, subscription, onFailure, blockedMs, stopping: stopping.signal };
  const expectsPull = (): boolean => loop.carriesAcks();
  const isAwaited = (): boolean => scheduler.awaitsResults();
  const leases = createLeaseKeeper({ ...shared, expectsPull, isAwaited });
  const scheduler = createScheduler({
    concurrency,
    prefetch,
    maxLeaseMs,
    blockedMs,
    onChange,
    batcher,
    recheck: leases.recheck,
  });
  let wake = (): void => {};
  const nextChange = (): Promise<void> => new Promise((resolve) => (wake = resolve));
  const presence = createPresence(shared, consumerName);
  const loop = createPullLoop({
    ...shared,
    presence,
    acks: leases.acks,
    scheduler,
    nextChange,
    givingUp: givingUp.signal,
    onDeliveries,
    onOpen,
    onLost,
  });
  let isOverdue = false;
  let isReportingStop = false;
  const isDone = (): boolean => isOverdue || (scheduler.isIdle() && !isReportingStop);

  function onChange(): void {
    leases.acks.schedule();
    wake();
  }

  function stop(): void {
    if (stopping.signal.aborted) return;
    stopping.abort();
    timers.set(LAST_PULL_MS, () => givingUp.abort());
    timers.set(stopTimeoutMs, () => {
      isOverdue = true;
      givingUp.abort();
      onChange();
    });
    scheduler.stop();
  }

  async function reportStop(): Promise<void> {
    isReportingStop = true;
    await presence.reportStop(loop.abandonedWaitId());
    isReportingStop = false;
    wake();
  }

  function onFailure(error: unknown): number | undefined {
    const decoded = weirErrorOf(error);
    if (decoded && (isRetryable(decoded, hasFreshTokens) || TRANSIENT_REASONS.includes(decoded.reason)))
      return decoded.retryAfterMs ?? 0;
    permanentErrors.push(error);
    stop();
    return undefined;
  }

  function onDeliveries(
    { deliveries, lease, mayPrefetch, acceptsAcks, mayDelayAcks }: PullDeliveriesResponse,
    times: CallTimes,
  ): void {
    const receivedAt = performance.now();
    const kept = leases.keep({
      ackIds: deliveries.map(({ ackId }) => ackId),
      leaseMs: durationMs(lease!),
      pull: times,
      mayPostpone: acceptsAcks,
      mayDelayAcks,
      onLoss(index, message) {
        const task = tasks[index]!;
        if (onError === undefined) logLoss(task.name, message);
        else task.call.report(new Error(message));
      },
      onRefusal: (index, error) => tasks[index]!.call.report(error),
    });
    const tasks: readonly Task[] = deliveries.map((pulled, index) => ({
      name: pulled.name,
      isIsolated: pulled.isolated,
      continuesRun: pulled.continuesRun,
      mayRelease: mayPrefetch,
      receivedAt,
      lease: kept[index]!,
      call: prepareCall(pulled, kept[index]!.signal),
    }));
    scheduler.add(tasks);
  }

  signal?.addEventListener("abort", stop);
  try {
    await loop.run();
    // A stop that an error caused is not reported, so that Weir treats it as a crash and can raise an alert.
    if (permanentErrors.length === 0) void reportStop();
  } finally {
    signal?.removeEventListener("abort", stop);
    stop();
    while (!isDone()) await nextChange();
    timers.clearAll();
    eventLoop.close();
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
