/** An item waiting to be sent. */
export interface Queued {
  /** Items with the same key stay in order. */
  readonly key: string;
  readonly bytes: number;
}

/** The maximum size of a batch. */
export interface BatchLimits {
  events: number;
  bytes: number;
}

/**
 * One FIFO queue per key. Taking from a queue closes it until it is reopened, so a key is never in two requests at
 * once.
 */
export interface KeyQueues<T extends Queued> {
  /** The total size of the open queues. */
  readonly open: Readonly<BatchLimits>;
  /** Appends an item to its key's queue. */
  add(item: T): void;
  /**
   * Takes the next batch, draining open queues in the order they became ready, and closes those queues. Only a single
   * oversized item can exceed the limits. The batch is empty if no queue is open.
   */
  take(limits: Readonly<BatchLimits>): T[];
  /** Puts taken items back at the front of their queues, in the given order. */
  requeue(items: readonly T[]): void;
  /** Reopens the queues of these keys. */
  reopen(keys: Iterable<string>): void;
  /** Removes an item from its queue. Does nothing if it is not queued. */
  remove(item: T): void;
}

interface KeyQueue<T> extends BatchLimits {
  /** In order. Includes removed items until the next compaction. */
  items: T[];
  isOpen: boolean;
}

/** Creates an empty set of queues. */
export function createKeyQueues<T extends Queued>(): KeyQueues<T> {
  const queues = new Map<string, KeyQueue<T>>();
  const waiting = new Set<T>();
  /** The open, non-empty queues, in the order they became ready. */
  const ready = new Set<KeyQueue<T>>();
  const open: BatchLimits = { events: 0, bytes: 0 };

  const queueOf = (key: string): KeyQueue<T> => {
    let queue = queues.get(key);
    if (queue === undefined) queues.set(key, (queue = { items: [], events: 0, bytes: 0, isOpen: true }));
    return queue;
  };
  const count = (queue: KeyQueue<T>, item: T, sign: 1 | -1): void => {
    const { bytes } = item;
    if (sign > 0) waiting.add(item);
    else waiting.delete(item);
    for (const sum of queue.isOpen ? [queue, open] : [queue]) {
      sum.events += sign;
      sum.bytes += sign * bytes;
    }
  };
  const close = (queue: KeyQueue<T>): void => {
    queue.isOpen = false;
    ready.delete(queue);
    open.events -= queue.events;
    open.bytes -= queue.bytes;
  };
  /** Marks an open queue as ready, or drops it if it is empty. */
  const updateReady = (key: string, queue: KeyQueue<T>): void => {
    if (!queue.isOpen) return;
    if (queue.events > 0) ready.add(queue);
    else {
      ready.delete(queue);
      queues.delete(key);
    }
  };

  return {
    open,
    add(item) {
      const queue = queueOf(item.key);
      queue.items.push(item);
      count(queue, item, 1);
      updateReady(item.key, queue);
    },
    take(limits) {
      const batch: T[] = [];
      let bytes = 0;
      for (const queue of ready) {
        let [taken, scanned] = [0, 0];
        for (const item of queue.items) {
          if (!waiting.has(item)) {
            scanned += 1;
            continue;
          }
          if (batch.length >= limits.events || (batch.length > 0 && bytes + item.bytes > limits.bytes)) break;
          batch.push(item);
          bytes += item.bytes;
          taken += 1;
          scanned += 1;
          count(queue, item, -1);
        }
        queue.items.splice(0, scanned);
        if (taken === 0) break;
        close(queue);
      }
      return batch;
    },
    requeue(items) {
      for (const item of items.toReversed()) {
        const queue = queueOf(item.key);
        queue.items.unshift(item);
        count(queue, item, 1);
      }
    },
    reopen(keys) {
      for (const key of keys) {
        const queue = queues.get(key);
        if (queue === undefined || queue.isOpen) continue;
        queue.isOpen = true;
        open.events += queue.events;
        open.bytes += queue.bytes;
        updateReady(key, queue);
      }
    },
    remove(item) {
      const queue = queues.get(item.key);
      if (queue === undefined || !waiting.has(item)) return;
      count(queue, item, -1);
      // Compact lazily. Splicing out each item would make cancelling a whole buffer quadratic.
      if (queue.items.length > 2 * queue.events)
        queue.items = queue.items.filter((each) => waiting.has(each));
      updateReady(item.key, queue);
    },
  };
}
