import {
  claimWebhooks,
  countDeliveryWorkers,
  heartbeat,
  listActiveWebhooks,
  type QueueLease,
  releaseWebhooks,
  signOff,
} from "#postgres/deliveries/dispatch.ts";

import { createDispatcher, type Dispatcher, type DispatcherOptions } from "./dispatcher.ts";

export interface SchedulerOptions extends Omit<DispatcherOptions, "hasLeases"> {
  readonly workerId: string;
  /** How long a dead worker keeps its subscriptions. */
  readonly leaseMs: number;
}

/** Leases this worker's share of the active webhooks, and runs a dispatcher for each. */
export interface Scheduler {
  /** Renews, claims and sheds leases, and looks for due deliveries. Call it about once a second. */
  poll(): Promise<void>;
  /** The subscription with this key may have due deliveries. */
  wake(key: number): void;
  /** Lets requests in flight finish for up to `drainMs`, then gives up every lease. */
  stop(drainMs: number): Promise<void>;
  /** What an operator must fix before some of the leased webhooks can be sent. */
  readonly problems: readonly string[];
}

export function createScheduler(options: SchedulerOptions): Scheduler {
  const { db, log, workerId, leaseMs } = options;
  const dispatchers = new Map<number, Dispatcher>();
  let renewedAt = -Infinity;
  let expiry: NodeJS.Timeout | undefined;
  const hasLeases = (): boolean => performance.now() < renewedAt + leaseMs;

  async function renew(): Promise<void> {
    // Taken before the statement, so that the lease ends here no later than in the database.
    const started = performance.now();
    const held = await heartbeat(db, workerId, leaseMs);
    renewedAt = started;
    clearTimeout(expiry);
    expiry = setTimeout(abortAll, started + leaseMs - performance.now()).unref();
    const epochs = new Map(held.map(({ id, epoch }) => [id, epoch]));
    for (const [key, dispatcher] of dispatchers)
      if (epochs.get(key) !== dispatcher.lease.epoch) dispatcher.abort();
    const unused = held.filter(({ id }) => !dispatchers.has(id));
    if (unused.length > 0) await releaseWebhooks(db, unused);
  }

  function abortAll(): void {
    for (const dispatcher of dispatchers.values()) dispatcher.abort();
  }

  async function run(lease: QueueLease): Promise<void> {
    const dispatcher = createDispatcher({ ...options, hasLeases }, lease);
    dispatchers.set(lease.id, dispatcher);
    await dispatcher.stopped;
    // If this fails, the next renewal finds the lease unused and releases it.
    await releaseWebhooks(db, [lease]).catch((error: unknown) =>
      log.debug("A lease was not released", { error }),
    );
    dispatchers.delete(lease.id);
  }

  const running = new Set<Promise<void>>();

  return {
    async poll() {
      if (performance.now() >= renewedAt + leaseMs / 5) await renew();
      const active = new Map(
        (await listActiveWebhooks(db, workerId)).map((webhook) => [webhook.key, webhook]),
      );
      const share =
        active.size === 0 ? 0 : Math.ceil(active.size / Math.max(await countDeliveryWorkers(db), 1));
      let kept = 0;
      for (const [key, dispatcher] of dispatchers) {
        const webhook = active.get(key);
        if (webhook === undefined || kept >= share) dispatcher.stop();
        else dispatcher.poll(webhook.revision, webhook.hasDue);
        if (!dispatcher.isStopping) kept += 1;
      }
      if (kept >= share) return;
      const claim = { owner: workerId, leaseMs, limit: share - kept };
      for (const lease of await claimWebhooks(db, claim, [...dispatchers.keys()])) {
        const done = run(lease).finally(() => running.delete(done));
        running.add(done);
      }
    },
    wake: (key) => dispatchers.get(key)?.wake(),
    async stop(drainMs) {
      const deadline = setTimeout(abortAll, drainMs);
      for (const dispatcher of dispatchers.values()) dispatcher.stop();
      await Promise.all(running);
      clearTimeout(deadline);
      clearTimeout(expiry);
      await signOff(db, workerId).catch((error: unknown) =>
        log.debug("The worker did not sign off", { error }),
      );
    },
    get problems() {
      return [...dispatchers.values()].flatMap(({ problem }) => problem ?? []);
    },
  };
}
