import { type Listener } from "#postgres/db/listener.ts";
import { DELIVERIES_CHANNEL } from "#postgres/subscriptions/wakeups.ts";
import { EVENT_BACK_OFF_MS, repeat } from "#runtime/periodic.ts";
import { createWakeup, type Wakeup } from "#runtime/wakeup.ts";
import { type EmptyQueueCache } from "./empty-queue-cache.ts";

/** Wakes long polls when a delivery may be due. Only the first of each subscription is woken, and it wakes the next as it leaves. */
export interface PullWakeups extends Disposable {
  /** Joins before the first read, so that no notification is missed. Returns undefined if there are too many long polls. */
  join(subscription: number, isWaitOnly: boolean): Waiter | undefined;
}

/** A long poll's place among those of its subscription. Disposing of it gives the place up. */
export interface Waiter extends Wakeup, Disposable {
  isFirst(): boolean;
}

export const MAX_LONG_POLLS = 5_000;
/** Covers lost notifications. */
const POLL_MS = 1_000;
/** A client that only waited has this long to pull before the next is woken. Otherwise one event would wake them all. */
const HEAD_START_MS = 25;

/** Connects to PostgreSQL only when the first long poll begins. */
export function createPullWakeups(
  notifications: Listener,
  emptyQueues: Pick<EmptyQueueCache, "invalidate">,
): PullWakeups {
  const queues = new Map<number, Set<Wakeup>>();
  let waiting = 0;
  const wakeFirst = (key: number): void => queues.get(key)?.values().next().value?.notify();
  const wake = (key: number): void => {
    emptyQueues.invalidate(key);
    wakeFirst(key);
  };
  const wakeAll = (): void => {
    emptyQueues.invalidate();
    for (const key of queues.keys()) wakeFirst(key);
  };
  const disposed = new AbortController();
  const backOff = { activity: notifications, maxMs: EVENT_BACK_OFF_MS };
  void repeat({ name: "Waking pulls", intervalMs: POLL_MS, signal: disposed.signal, backOff }, wakeAll);
  const listener = notifications.on(DELIVERIES_CHANNEL, (payload) =>
    payload ? wake(Number(payload)) : wakeAll(),
  );

  return {
    join(key, isWaitOnly) {
      if (waiting >= MAX_LONG_POLLS) return undefined;
      listener.open();
      const wakeup = createWakeup();
      const queue = queues.getOrInsertComputed(key, () => new Set());
      queue.add(wakeup);
      waiting += 1;
      const isFirst = (): boolean => queue.values().next().value === wakeup;
      return {
        isFirst,
        ...wakeup,
        [Symbol.dispose]() {
          const wasFirst = isFirst();
          waiting -= 1;
          queue.delete(wakeup);
          if (queue.size === 0) queues.delete(key);
          else if (wasFirst && isWaitOnly) setTimeout(wakeFirst, HEAD_START_MS, key).unref();
          else if (wasFirst) wakeFirst(key);
        },
      };
    },
    [Symbol.dispose]() {
      disposed.abort();
      listener.close();
    },
  };
}
