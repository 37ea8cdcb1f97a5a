import { setTimeout as sleep } from "node:timers/promises";
import { type GroupRecord } from "./snapshot.ts";

/** Waits for consumer groups to reach a state. */
export interface ConsumerWatch {
  /**
   * Resolves to whether the group met the condition within the timeout. Rejects with the signal's reason if it is
   * aborted.
   */
  until(
    group: string,
    isReached: (now: GroupRecord) => boolean,
    limits: { readonly timeoutMs: number; readonly signal: AbortSignal },
  ): Promise<boolean>;
}

const POLL_MS = 200;

type Waiter = (now: GroupRecord) => void;

/** Polls each group that has waiters, with one read shared by all of them. */
export function createConsumerWatch(read: (group: string) => Promise<GroupRecord>): ConsumerWatch {
  const waiting = new Map<string, Set<Waiter>>();

  async function poll(group: string, waiters: ReadonlySet<Waiter>): Promise<void> {
    while (waiters.size > 0) {
      // Keep waiting while the database is unavailable.
      const now = await read(group).catch(() => undefined);
      if (now !== undefined) for (const waiter of waiters) waiter(now);
      if (waiters.size > 0) await sleep(POLL_MS);
    }
    waiting.delete(group);
  }

  return {
    async until(group, isReached, { timeoutMs, signal }) {
      signal.throwIfAborted();
      const { promise, resolve, reject } = Promise.withResolvers<boolean>();
      const waiter: Waiter = (now) => isReached(now) && resolve(true);
      const timer = setTimeout(() => resolve(false), timeoutMs);
      const onAbort = (): void => reject(signal.reason as Error);
      signal.addEventListener("abort", onAbort, { once: true });
      const known = waiting.get(group);
      const waiters = (known ?? new Set<Waiter>()).add(waiter);
      if (known === undefined) {
        waiting.set(group, waiters);
        void poll(group, waiters);
      }
      try {
        return await promise;
      } finally {
        clearTimeout(timer);
        signal.removeEventListener("abort", onAbort);
        waiters.delete(waiter);
      }
    },
  };
}
