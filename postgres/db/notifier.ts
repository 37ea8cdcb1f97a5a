import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";

/** Sends notifications on one channel. They can be lost, so listeners must also poll. */
export interface Notifier {
  /** Returns at once and never throws. Of the waiting payloads with the same `key`, only the last is sent. */
  send(payload: string, key?: string): void;
}

const INTERVAL_MS = 25;

// NOTIFY holds a server-wide lock until its transaction commits, so it runs on its own and does not wait for the disk.
const NOTIFY = `select set_config('synchronous_commit', 'off', true), pg_notify($1, payload) from unnest($2::text[]) as payload`;

/** The statement that sends notifications. Run it outside a transaction. */
export function notifying(channel: string, payloads: readonly string[]): pg.QueryConfig {
  return { name: "notify", text: NOTIFY, values: [channel, payloads] };
}

/** Sends the first notification at once, and later ones in batches every 25 ms. */
export function createNotifier(pool: pg.Pool, channel: string, onError?: (error: unknown) => void): Notifier {
  const waiting = new Map<string, string>();
  let isSending = false;

  async function sendWaiting(): Promise<void> {
    isSending = true;
    while (waiting.size > 0) {
      const statement = notifying(channel, [...waiting.values()]);
      waiting.clear();
      const interval = sleep(INTERVAL_MS, undefined, { ref: false });
      await pool.query(statement).catch((error: unknown) => onError?.(error));
      await interval;
    }
    isSending = false;
  }

  return {
    send(payload, key = payload) {
      waiting.set(key, payload);
      if (!isSending) void sendWaiting();
    },
  };
}

/** Returns a function that gives the one notifier of each channel. */
export function createNotifiers(pool: pg.Pool): (channel: string) => Notifier {
  const notifiers = new Map<string, Notifier>();
  return (channel) => {
    if (!notifiers.has(channel)) notifiers.set(channel, createNotifier(pool, channel));
    return notifiers.get(channel)!;
  };
}
