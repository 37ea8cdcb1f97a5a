import { PostponeDelivery, RejectDelivery } from "./errors.ts";
import { type DeliveryCall, type HandlerCall } from "./handler.ts";

/** A batch is full once its payloads reach this size, and pulling pauses while as much is waiting. */
const MAX_BYTES = 16 * 2 ** 20;
/** If this many events in a row have failed alone, the rest will probably fail too, and halving would only double the calls. */
const OUTAGE_FAILURES = 3;
/** It is short because a long series of bad events looks like an outage, and good ones wait behind it. */
const MAX_PAUSE_MS = 50;

/** What the batcher needs to know about a delivery. */
interface BatchMember {
  /** By `performance.now()`. */
  readonly receivedAt: number;
  readonly call: DeliveryCall;
}

/** The application's code for batches, and what it has read of each delivery's event. */
export interface BatchCalls {
  inspect(call: DeliveryCall): {
    readonly fitsSchema: boolean;
    readonly bytes: number;
    /** When Weir accepted the event, in milliseconds since 1970. */
    readonly acceptedAt: number;
  };
  /** One call of the handler for several deliveries. */
  combine(calls: readonly DeliveryCall[]): HandlerCall;
}

/**
 * Decides which deliveries share a call of the handler. A batch that fails is split in half, and each half is a batch again.
 * So a delivery fails only if its handler failed on it alone, and n deliveries take fewer than 2n calls.
 */
export interface Batcher extends Pick<BatchCalls, "combine"> {
  readonly maxWaitMs: number;
  /** The most deliveries in the next batch. It is 1 in an outage, and then doubles with each success. */
  size(): number;
  /** Whether every call seems to fail. */
  isInOutage(): boolean;
  /**
   * Returns the next batch, or how many milliseconds to wait for more deliveries. `ready` must not be empty. It has those
   * that could begin, in order, each with the delivery of its run that would have to be in the same batch.
   */
  next<T extends BatchMember>(ready: ReadonlyMap<T, T | undefined>, mayWait: boolean): T[] | number;
  /** Takes note of a call's result, and returns how many milliseconds to pause before the next. */
  record(batch: readonly BatchMember[], failure: { readonly error: unknown } | undefined): number;
  /** Whether it was in a batch that failed. */
  isSuspect(member: BatchMember): boolean;
  /** Whether these waiting deliveries leave memory for more. */
  hasRoom(waiting: Iterable<BatchMember>): boolean;
  /** Whether the last pull left deliveries that are due, even if they wait for the rate limit. */
  isMoreDue: boolean;
  /** Whether the server is known to take deliveries back. */
  canRelease: boolean;
}

export function createBatcher(calls: BatchCalls, maxSize: number, maxWaitMs: number): Batcher {
  /** For each suspect, the first member of its half. */
  const halves = new WeakMap<BatchMember, BatchMember>();
  const fits = ({ call }: BatchMember): boolean => calls.inspect(call).fitsSchema;
  let failuresInRow = 0;
  let size = maxSize;

  return {
    maxWaitMs,
    isMoreDue: true,
    canRelease: false,
    combine: (members) => calls.combine(members),
    size: () => size,
    isInOutage: () => failuresInRow >= OUTAGE_FAILURES,
    isSuspect: (member) => halves.has(member),
    next(ready, mayWait) {
      const first = ready.keys().next().value!;
      if (!fits(first)) return [first];
      const batch = new Set<typeof first>();
      let bytes = 0;
      for (const [member, previous] of ready) {
        if (halves.get(member) !== halves.get(first) || !fits(member)) continue;
        if (previous !== undefined && !batch.has(previous)) continue;
        batch.add(member);
        bytes += calls.inspect(member.call).bytes;
        if (batch.size >= size || bytes >= MAX_BYTES) return [...batch];
      }
      // Once nothing more is due, the time in Weir's queue counts too. An ordered key or an in-flight limit can hold
      // a backlog back until this batch is acknowledged, and every batch would then wait in vain.
      const queuedMs = this.isMoreDue ? 0 : Date.now() - calls.inspect(first.call).acceptedAt;
      const remainingMs = maxWaitMs - Math.max(performance.now() - first.receivedAt, queuedMs);
      return mayWait && !halves.has(first) && remainingMs > 0 ? remainingMs : [...batch];
    },
    record(batch, failure) {
      if (failure === undefined) [failuresInRow, size] = [0, Math.min(2 * size, maxSize)];
      else if (batch.length > 1) {
        const middle = Math.ceil(batch.length / 2);
        for (const [index, member] of batch.entries())
          halves.set(member, batch[index < middle ? 0 : middle]!);
      } else if (fits(batch[0]!)) {
        failuresInRow += 1;
        if (this.isInOutage()) size = 1;
        const isDeliberate =
          failure.error instanceof RejectDelivery || failure.error instanceof PostponeDelivery;
        if (!isDeliberate) return Math.min(failuresInRow - 1, MAX_PAUSE_MS);
      }
      return 0;
    },
    hasRoom: (waiting) =>
      [...waiting].reduce((sum, { call }) => sum + calls.inspect(call).bytes, 0) < MAX_BYTES,
  };
}
