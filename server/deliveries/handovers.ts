import { type ReservedWait } from "#postgres/deliveries/pull/handover.ts";
import { type HandoverTerms, type LeasedDelivery } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue } from "#postgres/deliveries/pull/queue.ts";
import { type Wakeup } from "#runtime/wakeup.ts";

/** Identifies a wait on every server. */
export interface WaitRef {
  readonly queue: PullQueue;
  readonly waitId: bigint;
}

/** What storing has leased to a wait. */
export interface HandedOver {
  readonly leased: readonly LeasedDelivery[];
  readonly leaseMs: number;
  readonly isMoreDue: boolean;
  /** A time just before the leases began, by `performance.now()`. */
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
  /** Offers a wait to storing, for up to `count` deliveries. `wakeup` is notified when it is over. */
  open(
    wait: WaitRef & { readonly holder?: string },
    count: number,
    signal: AbortSignal,
    wakeup: Pick<Wakeup, "notify">,
  ): OpenWait;
  /** Sets the longest wait of a subscription aside. */
  reserve(key: number, terms: HandoverTerms): ReservedWait | undefined;
  /** Gives up on a wait that is open, has been answered, or has yet to arrive. */
  abandon(key: number, waitId: bigint): void;
  /** Sets who releases the leases that will not reach a wait's client. */
  onLost(release: (wait: WaitRef) => void): void;
}

/** How long a wait that ends still waits for a storing transaction. It is within the margin of the call's deadline. */
const COMMIT_WAIT_MS = 250;
/** An id matters only while a notification or a request with it is under way. */
const MAX_USED_IDS = 10_000;

interface Wait extends WaitRef {
  readonly holder: string | undefined;
  readonly count: number;
  readonly signal: AbortSignal;
  readonly wakeup: Pick<Wakeup, "notify">;
  /** Resolves when the transaction that has reserved it ends. */
  storing?: Promise<void> | undefined;
  handedOver?: HandedOver | undefined;
  isClosed: boolean;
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

  function close(wait: Wait): void {
    const { queue, waitId, handedOver } = wait;
    [wait.isClosed, wait.handedOver] = [true, undefined];
    waits.get(queue.key)?.delete(wait);
    if (waits.get(queue.key)?.size === 0) waits.delete(queue.key);
    if (handedOver !== undefined) release({ queue, waitId });
    wait.wakeup.notify();
  }

  async function take(wait: Wait): Promise<HandedOver | undefined> {
    if (wait.storing !== undefined)
      await Promise.race([wait.storing, new Promise((resolve) => setTimeout(resolve, COMMIT_WAIT_MS))]);
    const taken = wait.signal.aborted ? undefined : wait.handedOver;
    if (taken !== undefined) wait.handedOver = undefined;
    close(wait);
    return taken;
  }

  function reserve(wait: Wait, terms: HandoverTerms): ReservedWait {
    const { queue, waitId, holder, count } = wait;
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
      wait.handedOver = { leased, leaseMs: terms.leaseMs, isMoreDue, reservedAt };
      wait.wakeup.notify();
    }
    return { ...terms, waitId, holder, count, committed, failed };
  }

  return {
    open({ queue, waitId, holder }, count, signal, wakeup) {
      const wait: Wait = { queue, waitId, holder, count, signal, wakeup, isClosed: false };
      if (!used.has(`${queue.key} ${waitId}`))
        waits.set(queue.key, (waits.get(queue.key) ?? new Set()).add(wait));
      return {
        isOver: () => wait.isClosed || wait.handedOver !== undefined,
        take: () => take(wait),
        [Symbol.dispose]: () => close(wait),
      };
    },
    reserve(key, terms) {
      // After a failover, another subscription can have the key.
      for (const wait of waits.get(key) ?? [])
        if (!wait.storing && !wait.handedOver && !wait.signal.aborted && wait.queue.uid === terms.uid)
          return reserve(wait, terms);
      return undefined;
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
