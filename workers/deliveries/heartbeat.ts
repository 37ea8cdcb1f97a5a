import { type Database } from "#postgres/db/pool.ts";
import { type Announcement, announceWorker, renewQueues } from "#postgres/deliveries/push/leases.ts";
import { announceSubscriptionChange } from "#postgres/subscriptions/wakeups.ts";
import { currentBeat } from "#runtime/heartbeat.ts";

import { type Dispatcher } from "./dispatcher.ts";
import { type Recorder } from "./recorder.ts";

export interface HeartbeatOptions extends Announcement {
  readonly db: Database;
  readonly dispatchers: ReadonlyMap<number, Dispatcher>;
  readonly recorder: Recorder;
  readonly isStopping: () => boolean;
}

/** The heartbeat's connection has a short statement timeout. */
const LEASES_PER_STATEMENT = 500;

/** How long an idle lease is kept, which saves a busy webhook a claim for each of its deliveries. */
export function keepIdleMs(leaseMs: number): number {
  return leaseMs / 3;
}

/**
 * Returns the step that announces the worker, renews the leases that are in use and gives up the idle ones. It waits for
 * neither the pool nor a lock, so no load can starve it. Call it at least five times in the length of a lease.
 */
export function createHeartbeat(options: HeartbeatOptions): () => Promise<void> {
  const { db, leaseMs, dispatchers, recorder, isStopping } = options;
  const renewAfterMs = leaseMs / 5;
  let announcedAt = -Infinity;
  let announcedBeat: number | undefined;

  async function announce(): Promise<void> {
    const startedAt = performance.now();
    const beat = currentBeat(renewAfterMs);
    if (isStopping() || beat === announcedBeat) return;
    await announceWorker(db, options);
    // This worker is new, or its last announcement had run out. The others must divide the webhooks again to give it a share.
    if (startedAt > announcedAt + leaseMs) announceSubscriptionChange(db);
    [announcedAt, announcedBeat] = [startedAt, beat];
  }

  async function renew(busy: readonly Dispatcher[]): Promise<void> {
    const startedAt = performance.now();
    const leases = busy.map(({ lease }) => lease);
    const confirmed = await renewQueues(db, leases, leaseMs);
    for (const dispatcher of busy) {
      const lease = confirmed.get(dispatcher.lease.id);
      if (lease === undefined) dispatcher.close();
      else dispatcher.confirm(startedAt, lease);
      // The recorder renews too, and can wait for the lock.
      if (lease?.isRenewed === false) recorder.record(dispatcher, true);
    }
  }

  return async () => {
    const busy: Dispatcher[] = [];
    for (const dispatcher of dispatchers.values()) {
      // Catches what no callback reports: a webhook becomes slow just by time passing, and a freed slot wakes
      // only a few waiting webhooks.
      dispatcher.advance();
      const ageMs = performance.now() - dispatcher.renewedAt;
      if (!dispatcher.isIdle && ageMs >= renewAfterMs) busy.push(dispatcher);
      else if (ageMs >= keepIdleMs(leaseMs)) dispatcher.drain();
    }
    await announce();
    while (busy.length > 0) await renew(busy.splice(0, LEASES_PER_STATEMENT));
  };
}
