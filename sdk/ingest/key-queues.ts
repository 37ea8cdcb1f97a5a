/** Something that waits to be sent. */
export interface Queued {
  /** What has the same key keeps its order. */
  readonly key: string;
  readonly bytes: number;
}

/** How much a batch may have. */
export interface BatchLimits {
  events: number;
  bytes: number;
}

/**
 * What waits to be sent, a lane for each key. A lane of which something was taken is closed until it is opened again, so
 * that nothing of it is under way twice.
 */
export interface KeyQueues<T extends Queued> {
  /** How much waits in open lanes. */
  readonly open: Readonly<BatchLimits>;
  /** To the end of its lane. */
  add(item: T): void;
  /**
   * The next batch, out of the open lanes in turn, whole lanes first come first served; these are closed then. Within the
   * limits, but for a single larger item; empty where no lane is open.
   */
  take(limits: Readonly<BatchLimits>): T[];
  /** To the front of their lanes, in the order given: what was taken and is to be taken again. */
  requeue(items: readonly T[]): void;
  /** Opens the lanes of these keys. */
  reopen(keys: Iterable<string>): void;
  /** Takes something out for good, wherever it waits; nothing happens where it does not. */
  remove(item: T): void;
}

interface KeyQueue<T> extends BatchLimits {
  /** In order, with what was withdrawn since they were last sifted. */
  items: T[];
  isOpen: boolean;
}

/** Lanes, all empty and open. */
export function createKeyQueues<T extends Queued>(): KeyQueues<T> {
  const queues = new Map<string, KeyQueue<T>>();
  const waiting = new Set<T>();
  /** The open lanes in which something waits, the longest open first. */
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
  /** A lane that is open and empty is as good as none. */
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
      // Not each by itself: a buffer that is given up whole would take time by the square of its size.
      if (queue.items.length > 2 * queue.events)
        queue.items = queue.items.filter((each) => waiting.has(each));
      updateReady(item.key, queue);
    },
  };
}
