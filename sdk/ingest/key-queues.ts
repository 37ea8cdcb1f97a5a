/** An item waiting to be sent. */
export interface Queued {
  /** Items with the same key are sent in order. */
  readonly key: string;
  readonly bytes: number;
  /** Only items with the same token share a batch. An item without a token holds back its key. Call `refresh` after setting it. */
  token: string | undefined;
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
  /** The tokens for which there is a batch to take, longest waiting first. */
  readyTokens(): Iterable<string>;
  /** Appends an item to its key's queue. */
  add(item: T): void;
  /**
   * Takes a token's next batch, draining open queues in the order they became ready, and closes those queues. Only a
   * single oversized item can exceed the limits. The batch is empty if no open queue starts with that token.
   */
  take(token: string, limits: Readonly<BatchLimits>): T[];
  /** Call when a queued item with this key has received its token. */
  refresh(key: string): void;
  /** Whether an item with this key is queued with a different token. */
  hasOtherToken(key: string, token: string): boolean;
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
  /** How many items at the front are known to be removed. */
  skipped: number;
  isOpen: boolean;
  /** The token under which the queue is listed as ready, if it is. */
  readyToken?: string | undefined;
}

/** Creates an empty set of queues. */
export function createKeyQueues<T extends Queued>(): KeyQueues<T> {
  const queues = new Map<string, KeyQueue<T>>();
  const waiting = new Set<T>();
  /** The open queues by the token of their first item, in the order they became ready. */
  const ready = new Map<string, Set<KeyQueue<T>>>();
  const open: BatchLimits = { events: 0, bytes: 0 };

  const queueOf = (key: string): KeyQueue<T> => {
    let queue = queues.get(key);
    if (queue === undefined)
      queues.set(key, (queue = { items: [], skipped: 0, events: 0, bytes: 0, isOpen: true }));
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
  const setReady = (queue: KeyQueue<T>, token: string | undefined): void => {
    const previous = queue.readyToken;
    if (token === previous) return;
    queue.readyToken = token;
    if (previous !== undefined) {
      const others = ready.get(previous)!;
      others.delete(queue);
      if (others.size === 0) ready.delete(previous);
    }
    if (token !== undefined) ready.set(token, (ready.get(token) ?? new Set()).add(queue));
  };
  const close = (queue: KeyQueue<T>): void => {
    queue.isOpen = false;
    setReady(queue, undefined);
    open.events -= queue.events;
    open.bytes -= queue.bytes;
  };
  /** Marks an open queue as ready if its first item has a token, or drops the queue if it is empty. */
  const updateReady = (key: string, queue = queues.get(key)): void => {
    if (!queue?.isOpen) return;
    const { items } = queue;
    while (queue.skipped < items.length && !waiting.has(items[queue.skipped]!)) queue.skipped += 1;
    setReady(queue, items[queue.skipped]?.token);
    if (queue.events === 0) queues.delete(key);
  };

  return {
    open,
    readyTokens: () => ready.keys(),
    refresh: updateReady,
    hasOtherToken: (key, token) =>
      queues.get(key)?.items.some((item) => (item.token ?? token) !== token && waiting.has(item)) === true,
    add(item) {
      const queue = queueOf(item.key);
      queue.items.push(item);
      count(queue, item, 1);
      updateReady(item.key, queue);
    },
    take(token, limits) {
      const batch: T[] = [];
      let bytes = 0;
      for (const queue of ready.get(token) ?? []) {
        let [taken, scanned] = [0, 0];
        for (const item of queue.items) {
          if (!waiting.has(item)) {
            scanned += 1;
            continue;
          }
          if (item.token !== token) break;
          if (batch.length >= limits.events || (batch.length > 0 && bytes + item.bytes > limits.bytes)) break;
          batch.push(item);
          bytes += item.bytes;
          taken += 1;
          scanned += 1;
          count(queue, item, -1);
        }
        queue.items.splice(0, scanned);
        queue.skipped = 0;
        if (taken === 0) break;
        close(queue);
      }
      // The token goes to the back, so that a busy caller cannot starve the others.
      const rest = ready.get(token);
      if (ready.delete(token)) ready.set(token, rest!);
      return batch;
    },
    requeue(items) {
      for (const item of items.toReversed()) {
        const queue = queueOf(item.key);
        queue.items.unshift(item);
        queue.skipped = 0;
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
      if (queue.items.length > 2 * queue.events) {
        queue.items = queue.items.filter((each) => waiting.has(each));
        queue.skipped = 0;
      }
      updateReady(item.key, queue);
    },
  };
}
