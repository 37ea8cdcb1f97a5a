import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";

import { batchDelayMs } from "#runtime/batching.ts";

import { type Listener } from "./listener.ts";

/** Sends notifications on one channel. Those to other processes can be lost, so listeners must also poll. */
export interface Notifier {
  /**
   * Calls this process's listeners before it returns, and only then. Other processes get the first notification at once, and
   * later ones in batches, one at a time. Of the waiting payloads with the same `key`, they get only the last.
   */
  send(payload: string, key?: string): void;
  /** The statement that notifies only the other processes. Run it outside a transaction. */
  notifyingOthers(payloads: readonly string[]): pg.QueryConfig;
}

/** Longer than that of other batches, because a notification also costs every process that listens. */
const BUSY_INTERVAL_MS = 25;

// NOTIFY holds a server-wide lock until its transaction commits, so it runs on its own and does not wait for the disk.
const NOTIFY = `
select set_config('synchronous_commit', 'off', true), count(pg_notify(channel, payload))
from unnest($1::text[], $2::text[]) as notification (channel, payload)`;

/** Creates a notifier for the process that has this listener. */
export function createNotifier(
  pool: pg.Pool,
  listener: Listener,
  channel: string,
  onError?: (error: unknown) => void,
): Notifier {
  const waiting = new Map<string, string>();
  let isSending = false;

  function notifyingOthers(payloads: readonly string[]): pg.QueryConfig {
    const channels = [listener.echoChannel, ...payloads.map(() => channel), listener.echoChannel];
    return { name: "notify", text: NOTIFY, values: [channels, ["begin", ...payloads, "end"]] };
  }

  async function sendWaiting(): Promise<void> {
    isSending = true;
    // Lets a caller's other payloads join the first statement.
    await Promise.resolve();
    while (waiting.size > 0) {
      const statement = notifyingOthers([...waiting.values()]);
      waiting.clear();
      const startedAt = performance.now();
      await pool.query(statement).catch((error: unknown) => onError?.(error));
      const restMs = batchDelayMs(performance.now() - startedAt, BUSY_INTERVAL_MS);
      if (restMs > 0) await sleep(restMs, undefined, { ref: false });
    }
    isSending = false;
  }

  return {
    notifyingOthers,
    send(payload, key = payload) {
      listener.deliver(channel, payload);
      waiting.set(key, payload);
      if (!isSending) void sendWaiting();
    },
  };
}

/** Returns a function that gives the one notifier of each channel. */
export function createNotifiers(pool: pg.Pool, listener: Listener): (channel: string) => Notifier {
  const notifiers = new Map<string, Notifier>();
  return (channel) => notifiers.getOrInsertComputed(channel, () => createNotifier(pool, listener, channel));
}
