import { setTimeout as sleep } from "node:timers/promises";

import { type Database } from "#postgres/db/pool.ts";
import { type QueueLease, readDispatchState, recordDispatch } from "#postgres/deliveries/dispatch.ts";
import { type DeliveryUpdate } from "#postgres/deliveries/transitions.ts";
import { type Logger } from "#runtime/log.ts";
import { SecretKeyError } from "#webhooks/keyring.ts";

import { createPrefetch } from "./prefetch.ts";
import { createSender, type Sender, type SenderOptions } from "./sender.ts";

export interface DispatcherOptions extends SenderOptions {
  readonly db: Database;
  readonly log: Logger;
  /** Whether the worker's leases were renewed recently enough to be certain. */
  readonly hasLeases: () => boolean;
}

/** Delivers one leased webhook subscription: reads what is due, sends it, then records what happened. */
export interface Dispatcher {
  readonly lease: QueueLease;
  /** Deliveries may have become due. */
  wake(): void;
  /** Passes on what the worker's poll found. */
  poll(revision: number, hasDue: boolean): void;
  /** Starts no more requests. `stopped` resolves once those in flight have ended and are recorded. */
  stop(): void;
  /** Stops at once. Attempts that are not recorded yet will be repeated. */
  abort(): void;
  readonly stopped: Promise<void>;
  readonly isStopping: boolean;
  /** What an operator must fix before anything can be sent. */
  readonly problem: string | undefined;
}

/** Reading pauses at this many deliveries without a recorded outcome, which limits what a crash can repeat. */
const MAX_HELD = 2_500;
/** Under load, outcomes are collected for this long, or until there is a full batch, and recorded together. */
const RECORD_INTERVAL_MS = 40;
const RECORD_BATCH = 1_000;
const RETRY_MS = 500;

export function createDispatcher(options: DispatcherOptions, lease: QueueLease): Dispatcher {
  const { db, log, hasLeases } = options;
  const prefetch = createPrefetch(db, lease.id);
  const stopped = Promise.withResolvers<void>();
  const finished: DeliveryUpdate[] = [];
  let sender: Sender | undefined;
  /** The revision that `sender` has, and the newest that is known to exist. */
  let [revision, newestRevision] = [0, 1];
  let storedLane: string | undefined;
  let state: "running" | "draining" | "aborted" = "running";
  let problem: string | undefined;
  let isOrdered = false;
  const reading = createJob(read);
  const recording = createJob(record);
  let timer: NodeJS.Timeout | undefined;

  /** Runs one database step at a time, and after a failure not again for a while. */
  function createJob(step: () => Promise<void>): { start(): void; readonly isRunning: boolean } {
    async function run(): Promise<void> {
      job.isRunning = true;
      try {
        await step();
      } catch (error) {
        log.debug("A delivery step failed and will be retried", { subscription: lease.id, error });
        await sleep(RETRY_MS, undefined, { ref: false });
      }
      job.isRunning = false;
      advance();
    }
    const job = {
      isRunning: false,
      start(): void {
        if (!job.isRunning) void run();
      },
    };
    return job;
  }

  async function read(): Promise<void> {
    if (revision >= newestRevision) {
      newestRevision = Math.max(newestRevision, (await prefetch.fill(revision)) ?? Infinity);
      return;
    }
    prefetch.discard();
    const loaded = await readDispatchState(db, lease);
    if (loaded === undefined) return abort();
    const { subscription } = loaded;
    if (subscription.state !== "ACTIVE" || subscription.deletedAt !== null) return stop();
    revision = newestRevision = Math.max(subscription.revision, revision);
    isOrdered = subscription.ordered;
    storedLane = loaded.lane;
    try {
      if (sender !== undefined) sender.configure(loaded);
      else
        sender = createSender(options, loaded, {
          onUpdate: (update) => finished.push(update),
          onChange: advance,
        });
      problem = undefined;
    } catch (error) {
      problem =
        error instanceof SecretKeyError
          ? error.message
          : `The secrets of subscriptions/${subscription.id} are corrupt.`;
      log.error("A webhook cannot be signed", { subscription: subscription.id, reason: problem });
    }
  }

  async function record(): Promise<void> {
    const updates = finished.slice(0, RECORD_BATCH);
    const report = sender!.report();
    if (!(await recordDispatch(db, lease, { ...report, updates }))) return abort();
    finished.splice(0, updates.length);
    storedLane = report.lane;
    prefetch.release(updates.map(({ delivery }) => delivery));
    if (isOrdered || updates.some(({ transition }) => transition.delayMs !== undefined)) prefetch.wake();
    if (report.disable !== undefined && report.revision === revision) newestRevision = revision + 1;
    // An ordered key waits for this record, so it is never delayed.
    if (isOrdered || state !== "running" || finished.length >= RECORD_BATCH) return;
    advance();
    await sleep(RECORD_INTERVAL_MS);
  }

  /** Starts whatever can be started. Every event ends here. */
  function advance(): void {
    clearTimeout(timer);
    if (state === "aborted") return;
    const waitMs = state === "running" ? sendReady() : Infinity;
    if (waitMs !== Infinity) timer = setTimeout(advance, Math.min(waitMs, 60_000)).unref();
    if (finished.length > 0 || (sender !== undefined && sender.report().lane !== storedLane))
      recording.start();
    if (state === "draining" && !sender?.inFlight && !recording.isRunning) stopped.resolve();
  }

  /** Returns how long to wait before looking again, unless something happens first. */
  function sendReady(): number {
    if (revision < newestRevision) {
      reading.start();
      return Infinity;
    }
    if (sender === undefined || problem !== undefined || !hasLeases()) return Infinity;
    for (;;) {
      const waitMs = sender.waitMs();
      if (waitMs > 0) return waitMs;
      const delivery = prefetch.take();
      if (delivery !== undefined) sender.send(delivery);
      const dueInMs = prefetch.isLow ? prefetch.dueAt - performance.now() : Infinity;
      if (dueInMs <= 0 && prefetch.held < MAX_HELD) reading.start();
      if (delivery !== undefined) continue;
      if (dueInMs <= 0 || reading.isRunning) return Infinity;
      sender.idle();
      return dueInMs;
    }
  }

  function stop(): void {
    if (state === "running") state = "draining";
    prefetch.discard();
    advance();
  }

  function abort(): void {
    state = "aborted";
    clearTimeout(timer);
    prefetch.discard();
    sender?.abort();
    stopped.resolve();
  }

  function wake(): void {
    prefetch.wake();
    advance();
  }

  advance();
  return {
    lease,
    wake,
    stop,
    abort,
    poll(latest, hasDue) {
      newestRevision = Math.max(newestRevision, latest);
      if (hasDue) prefetch.wake();
      advance();
    },
    stopped: stopped.promise,
    get isStopping() {
      return state !== "running";
    },
    get problem() {
      return problem;
    },
  };
}
