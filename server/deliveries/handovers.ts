import { type ReservedWait } from "#postgres/deliveries/pull/handover.ts";
import { type HandoverTerms, type LeasedDelivery } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue } from "#postgres/deliveries/pull/queue.ts";
import { type Wakeup } from "#runtime/wakeup.ts";

/** Identifies a wait on every server. */
export interface WaitRef {
  readonly queue: PullQueue;
  readonly waitId: bigint;
}

/** A wait with its client, from `formatLeaseholder`. */
interface ClientWait extends WaitRef {
  readonly holder?: string;
}

/** What storing has leased to a wait. */
export interface HandedOver {
  readonly leased: readonly LeasedDelivery[];
  readonly leaseMs: number;
  readonly isMoreDue: boolean;
  /** A time just before the first lease began, by `performance.now()`. */
  readonly reservedAt: number;
}

/** A wait that storing may answer. After it is disposed of, whatever it has not taken is released. */
export interface OpenWait extends Disposable {
  /** Whether the call should respond now. */
  isOver(): boolean;
  /** Ends the wait, and returns its deliveries unless the call was aborted or abandoned. */
  take(): Promise<HandedOver | undefined>;
}

/** Brings this process's waits and its storing transactions together. */
export interface Handovers {
  /** Offers a wait to storing, for up to `count` deliveries, or resumes it if it was kept. `wakeup` is notified when it is over. */
  open(wait: ClientWait, count: number, signal: AbortSignal, wakeup: Pick<Wakeup, "notify">): OpenWait;
  /** Offers a wait whose call has yet to arrive. Its deliveries are released unless `open` resumes it soon. */
  keep(wait: ClientWait, count: number, terms: HandoverTerms): void;
  /** Whether `open` would resume this wait. */
  isKept(wait: ClientWait): boolean;
  /** Releases what the kept waits of a subscription have got so far. Without a key, it does so for all subscriptions. */
  releaseKept(key?: number): void;
  /**
   * Sets the longest wait of a subscription aside. A kept wait comes last, because its client may be busy or gone.
   *
   * @param terms undefined unless the queue is known to be empty. A wait that was kept has its own terms.
   */
  reserve(key: number, terms: HandoverTerms | undefined): ReservedWait | undefined;
  /** Gives up on a wait that is open, has been answered, or has yet to arrive. */
  abandon(key: number, waitId: bigint): void;
  /** Sets who releases the leases that will not reach a wait's client. */
  onLost(release: (wait: WaitRef) => void): void;
}

/** How long a wait that ends still waits for a storing transaction. It is within the margin of the call's deadline. */
const COMMIT_WAIT_MS = 250;
/** An id matters only while a notification or a request with it is under way. */
const MAX_USED_IDS = 10_000;
/** How long a kept wait lasts without its call, and so how long a client that dies between two calls delays a delivery. */
const KEEP_MS = 250;
/** A wait with this much payload gets no more, because one more transaction can add a whole response. */
const MAX_COLLECTED_BYTES = 256 * 1_024;

interface Wait extends ClientWait {
  count: number;
  /** Absent while the wait is kept. */
  call?: { readonly signal: AbortSignal; readonly wakeup: Pick<Wakeup, "notify"> };
  expiry?: NodeJS.Timeout;
  /** The terms on which it was kept. They let handovers continue while the poll reads the queue again. */
  terms?: HandoverTerms;
  /** Resolves when the transaction that has reserved it ends. */
  storing?: Promise<void> | undefined;
  handedOver?: HandedOver | undefined;
  isClosed: boolean;
}

/** How many deliveries the next transaction may lease to a wait. */
function roomOf({ count, call, storing, handedOver }: Wait): number {
  if (storing || call?.signal.aborted) return 0;
  const leased = handedOver?.leased ?? [];
  const bytes = leased.reduce((sum, { stored }) => sum + (stored.event.data?.bytes.byteLength ?? 0), 0);
  return bytes < MAX_COLLECTED_BYTES ? count - leased.length : 0;
}

export function createHandovers(): Handovers {
  const waits = new Map<number, Set<Wait>>();
  /** The waits that must get nothing more, each with its queue if it may have leases. */
  const used = new Map<string, PullQueue | undefined>();
  let release: (wait: WaitRef) => void = () => {};

  function markUsed(key: number, waitId: bigint, queue?: PullQueue): void {
    used.set(`${key} ${waitId}`, queue);
    if (used.size > MAX_USED_IDS) used.delete(used.keys().next().value!);
  }

  function add(client: ClientWait, count: number): Wait {
    const wait: Wait = { ...client, count, isClosed: false };
    const { key } = wait.queue;
    if (!used.has(`${key} ${wait.waitId}`)) waits.set(key, (waits.get(key) ?? new Set()).add(wait));
    return wait;
  }

  function find(key: number, matches: (wait: Wait) => boolean): Wait | undefined {
    for (const wait of waits.get(key) ?? []) if (matches(wait)) return wait;
    return undefined;
  }

  function findKept({ queue, waitId, holder }: ClientWait): Wait | undefined {
    const wait = find(queue.key, (each) => each.waitId === waitId && !each.call);
    return wait?.queue.uid === queue.uid && wait.holder === holder ? wait : undefined;
  }

  function close(wait: Wait): void {
    clearTimeout(wait.expiry);
    const { queue, waitId, handedOver } = wait;
    [wait.isClosed, wait.handedOver] = [true, undefined];
    waits.get(queue.key)?.delete(wait);
    if (waits.get(queue.key)?.size === 0) waits.delete(queue.key);
    if (handedOver !== undefined) release({ queue, waitId });
    wait.call?.wakeup.notify();
  }

  async function take(wait: Wait): Promise<HandedOver | undefined> {
    if (wait.storing !== undefined)
      await Promise.race([wait.storing, new Promise((resolve) => setTimeout(resolve, COMMIT_WAIT_MS))]);
    // A transaction that ends later releases every lease of the wait, so the client must not get the earlier leases.
    const isLost = wait.call?.signal.aborted || wait.storing !== undefined;
    // The call that resumes a kept wait can have less room than the call before it.
    const fits = (wait.handedOver?.leased.length ?? 0) <= wait.count;
    const taken = fits && !isLost ? wait.handedOver : undefined;
    if (taken !== undefined) wait.handedOver = undefined;
    close(wait);
    return taken;
  }

  function reserve(wait: Wait, terms: HandoverTerms): ReservedWait {
    const { queue, waitId, holder } = wait;
    const count = roomOf(wait);
    const reservedAt = performance.now();
    const { promise, resolve } = Promise.withResolvers<void>();
    wait.storing = promise;
    function settle(): void {
      wait.storing = undefined;
      resolve();
    }
    // The wait ends, because the release could otherwise take away what a second transaction leases to it.
    function failed(): void {
      settle();
      markUsed(queue.key, waitId);
      close(wait);
      release({ queue, waitId });
    }
    function committed(leased: readonly LeasedDelivery[], isMoreDue: boolean): void {
      if (leased.length === 0) return settle();
      if (wait.isClosed) return failed();
      settle();
      markUsed(queue.key, waitId, queue);
      const earlier = wait.handedOver;
      wait.handedOver = {
        leased: [...(earlier?.leased ?? []), ...leased],
        leaseMs: Math.min(earlier?.leaseMs ?? Infinity, terms.leaseMs),
        isMoreDue,
        reservedAt: earlier?.reservedAt ?? reservedAt,
      };
      wait.call?.wakeup.notify();
    }
    return { ...terms, waitId, holder, count, committed, failed };
  }

  return {
    open(client, count, signal, wakeup) {
      const wait = findKept(client) ?? add(client, count);
      clearTimeout(wait.expiry);
      [wait.count, wait.call] = [count, { signal, wakeup }];
      if (wait.handedOver) wakeup.notify();
      return {
        isOver: () => wait.isClosed || wait.handedOver !== undefined,
        take: () => take(wait),
        [Symbol.dispose]: () => close(wait),
      };
    },
    keep(client, count, terms) {
      const wait = add(client, count);
      wait.terms = terms;
      wait.expiry = setTimeout(close, KEEP_MS, wait).unref();
    },
    isKept: (client) => findKept(client) !== undefined,
    releaseKept(key) {
      for (const each of key === undefined ? waits.keys() : [key])
        for (const wait of waits.get(each) ?? [])
          if (!wait.call && (wait.handedOver || wait.storing)) close(wait);
    },
    reserve(key, terms) {
      // After a failover, another subscription can have the key.
      const isFree = (wait: Wait): boolean =>
        wait.queue.uid === (terms ?? wait.terms)?.uid && roomOf(wait) > 0;
      const wait =
        find(key, (each) => each.call !== undefined && !each.handedOver && isFree(each)) ?? find(key, isFree);
      return wait && reserve(wait, terms ?? wait.terms!);
    },
    abandon(key, waitId) {
      const queue = used.get(`${key} ${waitId}`);
      markUsed(key, waitId);
      for (const wait of waits.get(key) ?? []) if (wait.waitId === waitId) close(wait);
      if (queue !== undefined) release({ queue, waitId });
    },
    onLost: (listener) => void (release = listener),
  };
}
