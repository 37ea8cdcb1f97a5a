import { durationMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { type DeliveryService, type PullDeliveriesResponse } from "../gen/weir/v1/delivery_pb.ts";
import { weirErrorOf } from "../rpc/error.ts";
import { isRetryable } from "../rpc/retry.ts";
import { type WeirClientOptions } from "../rpc/transport.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { createTimers } from "../timers.ts";
import { callHandler } from "./call.ts";
import { type Settings } from "./consume-options.ts";
import { watchEventLoop } from "./event-loop.ts";
import { type Handler } from "./handler.ts";
import { type CallTimes } from "./leases/lease.ts";
import { createLeaseKeeper } from "./leases/leases.ts";
import { createPresence } from "./presence.ts";
import { createPullLoop } from "./pull-loop.ts";
import { createReporter } from "./reporter.ts";
import { createScheduler } from "./scheduler.ts";
import { createTasks } from "./task.ts";

// The consumer. It pulls deliveries, calls a handler with them, and tells Weir the results. `consume` and `consumeBatch` are the
// same consumer: a single event is a batch of one. This file connects three parts:
//
// - The pull loop fetches deliveries, and makes a long poll when none is due (pull-loop.ts). It also asks for
//   handovers (wait-ids.ts).
// - The scheduler decides when a handler begins, and how many deliveries to fetch (scheduler.ts). call.ts calls the
//   application's code, and reporter.ts tells the application of errors.
// - The lease keeper extends each lease until its delivery has a result, and then sends that (leases.ts).
//   Acknowledgements and releases go in batches (result-queue.ts).
//
// A "task" in this folder is a pulled delivery with its lease and its state (task.ts). A "run" is a series of deliveries
// with one order key that were pulled together, and must be handled in order.
//
// presence.ts tells Weir that the consumer is alive, or that it stops.

/** How long stopping waits for a pull. Cancelling it could leave deliveries leased to nobody. */
const LAST_PULL_MS = 5_000;
/** How long stopping waits for the inbox's rollbacks after `stopTimeoutMs`. */
const ROLLBACK_WAIT_MS = 2_000;
/** How long stopping may take after `stopTimeoutMs`, to roll back and to send Weir the last results. */
const CLEANUP_MS = 3_000;
/** Reasons that carry no RetryInfo but are not caused by the request. */
const TRANSIENT_REASONS: readonly unknown[] = ["INTERNAL", "CANCELLED", "QUERY_TIMEOUT"];

/** Implements `consume` and `consumeBatch`. */
export async function consume(
  service: Client<typeof DeliveryService>,
  client: Partial<WeirClientOptions> & SchemaOptions,
  name: string,
  handler: Handler,
  settings: Settings,
): Promise<void> {
  const { signal, stopTimeoutMs, inbox, maxLeaseMs } = settings;
  if (typeof name !== "string") throw new TypeError("name must be the id or name of a subscription");
  if (signal?.aborted === true) return;

  const subscription = name.includes("/") ? name : `subscriptions/${name}`;
  const stopping = new AbortController();
  const givingUp = new AbortController();
  const ended = new AbortController();
  const timers = createTimers();
  const permanentErrors: unknown[] = [];
  const reporter = createReporter(name, client, settings);
  const eventLoop = watchEventLoop();
  const { blockedMs } = eventLoop;
  const shared = { service, subscription, onFailure, blockedMs, stopping: stopping.signal };
  const expectsPull = (): boolean => loop.carriesAcks();
  const isAwaited = (): boolean => scheduler.awaitsResults();
  const leases = createLeaseKeeper({ ...shared, expectsPull, isAwaited });
  const scheduler = createScheduler({
    ...settings,
    blockedMs,
    recheck: leases.recheck,
    fail: leases.fail,
    backOff: leases.backOff,
    releaseRunning: leases.releaseRunning,
    hasInbox: inbox !== undefined,
    call: (tasks, startClock) =>
      reporter.observe(tasks, () =>
        callHandler(tasks, {
          handler,
          inbox,
          maxLeaseMs,
          concurrency: settings.slots,
          consumer: settings,
          client,
          stopping: stopping.signal,
          startClock,
        }),
      ),
    onBlocked: reporter.blocked,
    onChange,
  });
  let wake = (): void => {};
  const nextChange = (): Promise<void> => new Promise((resolve) => (wake = resolve));
  const presence = createPresence(shared, settings.name);
  const loop = createPullLoop({
    ...shared,
    presence,
    version: settings.version,
    acks: leases.acks,
    scheduler,
    nextChange,
    givingUp: givingUp.signal,
    onResponse,
    onOpen: settings.onOpen,
    onLost: settings.onLost ?? reporter.failedPull,
  });
  let hasSucceeded = false;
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
    timers.set(stopTimeoutMs, interruptHandlers);
    scheduler.stop();
  }

  function interruptHandlers(): void {
    scheduler.interrupt(
      new Error(`The handler was still running ${stopTimeoutMs} ms after the consumer was stopped.`),
    );
    if (inbox) timers.set(ROLLBACK_WAIT_MS, () => scheduler.releaseInterrupted());
    else scheduler.releaseInterrupted();
    timers.set(CLEANUP_MS, () => {
      isOverdue = true;
      givingUp.abort();
      onChange();
    });
  }

  async function reportStop(): Promise<void> {
    isReportingStop = true;
    await presence.reportStop(loop.abandonedWaitId(), ended.signal);
    isReportingStop = false;
    wake();
  }

  function onFailure(error: unknown): number | undefined {
    const decoded = weirErrorOf(error);
    const context = { hasFreshTokens: typeof client.token === "function", hasSucceeded };
    if (decoded && (isRetryable(decoded, context) || TRANSIENT_REASONS.includes(decoded.reason)))
      return decoded.retryAfterMs ?? 0;
    permanentErrors.push(error);
    stop();
    return undefined;
  }

  function onResponse(response: PullDeliveriesResponse, times: CallTimes): void {
    const { deliveries, lease, mayDelayAcks } = response;
    hasSucceeded = true;
    const isMoreDue = response.moreDue || response.rateLimited;
    if (deliveries.length === 0) return scheduler.add([], isMoreDue);
    const kept = leases.keep({
      ackIds: deliveries.map(({ ackId }) => ackId),
      leaseMs: durationMs(lease!),
      pull: times,
      mayDelayAcks,
      onLoss: (index, message) => reporter.lostLease(tasks[index]!, message),
      onRefusal: (index, error) => reporter.error(tasks[index]!, error),
    });
    const tasks = createTasks(response, kept, client, settings.onInvalid);
    scheduler.add(tasks, isMoreDue);
  }

  const leavePool = inbox?.join?.(settings);
  signal?.addEventListener("abort", stop);
  try {
    await loop.run();
    // A stop that an error caused is not reported, so that Weir treats it as a crash and can raise an alert.
    if (permanentErrors.length === 0) void reportStop();
  } finally {
    signal?.removeEventListener("abort", stop);
    stop();
    while (!isDone()) await nextChange();
    ended.abort();
    leavePool?.();
    timers.clearAll();
    eventLoop.close();
    leases.close();
    scheduler.abandonAll(new Error("The consumer has stopped."));
  }
  if (permanentErrors.length > 0) throw permanentErrors[0];
}
