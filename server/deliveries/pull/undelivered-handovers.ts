import { type Database } from "#postgres/db/pool.ts";
import { releaseHandedOver } from "#postgres/deliveries/pull/leases.ts";
import { QueueGoneError, withPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { DELIVERIES_CHANNEL, PULL_PREFIX, wakePulls } from "#postgres/subscriptions/wakeups.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";
import { type Handovers, type LongPollRef } from "./handovers.ts";
import { MAX_LONG_POLLS } from "./wakeups.ts";

// Releases deliveries that were handed over to a long poll, and did not reach its client. Either the client says so, by abandoning
// the long poll, or the server notices it. If neither happens, their leases expire. None of the three uses an attempt.

/** A payload is a subscription's key and a long poll's id. */
const CHANNEL = "weir_abandoned_waits";
const RETRY_MS = 1_000;

/** Releases what was leased to a long poll so far, and tells every server to lease no more to it. */
export async function abandonLongPoll(database: Database, poll: LongPollRef): Promise<void> {
  // This process's own listener runs before `send` returns.
  database.notifierOf(CHANNEL).send(`${poll.queue.key} ${poll.waitId}`);
  await release(database, poll);
}

/** Creates the task that ends this server's abandoned long polls, and releases the deliveries that its long polls cannot pass on. */
export function createReleaseTask(database: Database, handovers: Handovers, log: Logger): Service {
  const undelivered = new Set<LongPollRef>();
  const releasing = createPeriodicTask("Releasing undelivered handovers", RETRY_MS, log, async (signal) => {
    for (const poll of undelivered) {
      if (signal.aborted) return;
      undelivered.delete(poll);
      await release(database, poll).catch((error: unknown) => {
        if (error instanceof QueueGoneError) return;
        // It goes to the end, so that a busy queue does not hold up the others.
        undelivered.add(poll);
        throw error;
      });
    }
  });
  handovers.onUndelivered((poll) => {
    // Beyond this limit, and once the server stops, the leases are left to expire.
    if (undelivered.size < MAX_LONG_POLLS) undelivered.add(poll);
    releasing.wake();
  });
  const listener = database.listener.on(CHANNEL, (payload = "") => {
    const [, key, waitId] = /^(\d+) (-?\d+)$/.exec(payload) ?? [];
    if (waitId !== undefined) handovers.onAbandoned(Number(key), BigInt(waitId));
  });
  // The persist worker and pulls use the prefix. Any other notification can mean a pause, a cancellation or an erasure.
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
  return { name: "undelivered handovers", ready: Promise.resolve(), run };
}

async function release(database: Database, { queue, waitId }: LongPollRef): Promise<void> {
  await withPullQueue(database, queue, (locked) => releaseHandedOver(locked, waitId));
  wakePulls(database, [queue.key]);
}
