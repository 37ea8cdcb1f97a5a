import { type Pulled } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue } from "#postgres/deliveries/pull/queue.ts";

/**
 * Caches until when each queue has nothing due, so that a call that only waits needs no transaction. Whatever would wake a
 * long poll must call `invalidate`. The timer in wakeups.ts does so for all queues, which also limits their number.
 */
export interface EmptyQueueCache {
  /** Runs a pull. Its result is kept, unless the queue is invalidated or read again meanwhile. */
  refresh(queue: Pick<PullQueue, "key" | "ordered">, pull: () => Promise<Pulled>): Promise<Pulled>;
  /** What a call that only waits would find, if that is known. Only one call is told of a due delivery. */
  get(key: number): Pulled | undefined;
  /** The terms of a handover, if the queue is known to have nothing due. */
  handoverTerms(key: number): Pulled["handover"];
  /** Notes that this process has committed a due delivery. */
  noteDue(key: number): void;
  /** Drops the entry of this queue, unless it has a new delivery to report. Without a key, it drops all entries. */
  invalidate(key?: number): void;
}

interface Entry {
  readonly ordered: boolean;
  /** Absent while the pull is running. `until` is by `performance.now()`. */
  empty?: { readonly pulled: Pulled; readonly until: number };
  hasNewDelivery?: boolean;
}

export function createEmptyQueueCache(): EmptyQueueCache {
  const entries = new Map<number, Entry>();
  return {
    async refresh({ key, ordered }, pull) {
      const startedAt = performance.now();
      const entry: Entry = { ordered };
      entries.set(key, entry);
      const pulled = await pull();
      // Without prefetching, a limit or a maximum age can keep even a new delivery from being handed out.
      if (pulled.isActive && pulled.mayPrefetch)
        entry.empty = {
          pulled: { ...pulled, acknowledged: [], leased: [], hasFound: false },
          until: startedAt + Math.min(pulled.nextDueMs, pulled.hasFound ? pulled.leaseMs : Infinity),
        };
      return pulled;
    },
    get(key) {
      const { empty, hasNewDelivery } = entries.get(key) ?? {};
      if (empty === undefined) return undefined;
      if (hasNewDelivery) {
        entries.delete(key);
        return { ...empty.pulled, hasFound: true, nextDueMs: 0 };
      }
      const nextDueMs = empty.until - performance.now();
      return nextDueMs > 0 ? { ...empty.pulled, nextDueMs } : undefined;
    },
    handoverTerms(key) {
      const { empty, hasNewDelivery } = entries.get(key) ?? {};
      return empty && !hasNewDelivery && performance.now() < empty.until ? empty.pulled.handover : undefined;
    },
    noteDue(key) {
      const entry = entries.get(key);
      // In an ordered queue, any other unfinished delivery may be ahead of the new one.
      if (entry?.empty && (!entry.ordered || entry.empty.until === Infinity)) entry.hasNewDelivery = true;
    },
    invalidate(key) {
      if (key === undefined) entries.clear();
      else if (!entries.get(key)?.hasNewDelivery) entries.delete(key);
    },
  };
}
