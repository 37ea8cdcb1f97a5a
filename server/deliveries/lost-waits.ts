import { type Database } from "#postgres/db/pool.ts";
import { releaseWait } from "#postgres/deliveries/pull/leases.ts";
import { QueueGoneError, withPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { DELIVERIES_CHANNEL, PULL_PREFIX, wakePulls } from "#postgres/subscriptions/wakeups.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";
import { type Handovers, type WaitRef } from "./handovers.ts";
import { MAX_WAITING_PULLS } from "./pull-waiters.ts";

// Releases deliveries that were handed to a wait, and did not reach its client. If that fails, their leases expire, which uses
// no attempt either.

/** A payload is a subscription's key and a wait's id. */
const CHANNEL = "weir_abandoned_waits";
const RETRY_MS = 1_000;

/** Releases what a wait has leased so far, and tells every server to lease no more to it. */
export async function abandonWait(database: Database, wait: WaitRef): Promise<void> {
  database.notifierOf(CHANNEL).send(`${wait.queue.key} ${wait.waitId}`);
  await release(database, wait);
}

/** Creates the task that ends this server's abandoned waits, and releases the deliveries that its waits cannot pass on. */
export function createLostWaitsTask(database: Database, handovers: Handovers, log: Logger): Service {
  const lost = new Set<WaitRef>();
  const releasing = createPeriodicTask(
    "Releasing the deliveries of lost waits",
    RETRY_MS,
    log,
    async (signal) => {
      for (const wait of lost) {
        if (signal.aborted) return;
        lost.delete(wait);
        await release(database, wait).catch((error: unknown) => {
          if (error instanceof QueueGoneError) return;
          // It goes to the end, so that a busy queue does not hold up the others.
          lost.add(wait);
          throw error;
        });
      }
    },
  );
  handovers.onLost((wait) => {
    if (lost.size < MAX_WAITING_PULLS) lost.add(wait);
    releasing.wake();
  });
  const listener = database.listener.on(CHANNEL, (payload = "") => {
    const [, key, waitId] = /^(\d+) (-?\d+)$/.exec(payload) ?? [];
    if (waitId !== undefined) handovers.abandon(Number(key), BigInt(waitId));
  });
  // Storing and pulling use the prefix. Any other notification can mean a pause, a cancellation or an erasure.
  const changes = database.listener.on(DELIVERIES_CHANNEL, (payload) => {
    if (!payload?.startsWith(PULL_PREFIX)) handovers.releaseKept(payload ? Number(payload) : undefined);
  });

  async function run(signal: AbortSignal): Promise<void> {
    listener.open();
    changes.open();
    await releasing.run(signal);
    listener.close();
    changes.close();
  }
  return { name: "lost waits", ready: Promise.resolve(), run };
}

async function release(database: Database, { queue, waitId }: WaitRef): Promise<void> {
  await withPullQueue(database, queue, [], (locked) => releaseWait(locked, waitId));
  wakePulls(database, [queue.key]);
}
