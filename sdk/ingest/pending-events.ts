import { fromBinary } from "@bufbuild/protobuf";
import { type WeirError } from "../rpc/error.ts";
import { type Receipt } from "../gen/weir/v1/event_pb.ts";
import { BatchCreateEventsRequestSchema } from "../gen/weir/v1/ingest_pb.ts";
import { type Queued } from "./key-queues.ts";
import { PublishError, type PublishReason } from "./publish-error.ts";
import { MAX_TIMER_MS, type Timer, type Timers } from "../timers.ts";

/** An event that was handed in. */
export interface Entry extends Queued {
  /** Those that were added between the same two flushes. */
  flushGroup: FlushGroup | undefined;
  /** The event alone as a request: encoded once, however often it is sent. */
  readonly request: Uint8Array;
  readonly resolve: (receipt: Receipt) => void;
  readonly reject: (error: PublishError) => void;
  /** What is to be undone once it is settled. */
  readonly release: (() => void) | undefined;
  /** When it is given up, by performance.now(). */
  deadline: number;
  /** Whether the deadline was put off, for a time in which nothing ran. */
  isExtended: boolean;
  attempts: number;
  /** Whether it is in a call now. */
  isInFlight: boolean;
  /** Whether an earlier call may have published it. */
  isUnknown: boolean;
  /** The last that was said of it. */
  lastError: WeirError | undefined;
}

/** Events that were added one after another. */
export interface FlushGroup {
  /** How many of them have not ended. */
  remaining: number;
  /** To be done once they have ended, and all before them. */
  onSettled(this: void): void;
}

/** The events that have neither a receipt nor a refusal yet. */
export interface PendingEvents {
  readonly size: { readonly events: number; readonly bytes: number };
  readonly entries: ReadonlySet<Entry>;
  add(entry: Entry): void;
  /** Ends an event with its receipt; nothing happens where it has ended before, as with `refuse`. */
  accept(entry: Entry, receipt: Receipt): void;
  reject(entry: Entry, reason: PublishReason, text: string): void;
  /** Calls `act` once all of these, which have not ended yet, have; no more once what it returns was called. For some few at a time. */
  whenSettled(entries: Iterable<Entry>, callback: () => void): () => void;
  /** Calls `act` once all that there are now have ended, of which there are some. */
  whenAllSettled(callback: () => void): void;
}

/** What it takes to keep the unsettled events. */
export interface PendingEventsOptions {
  readonly timers: Timers;
  /** How long after `add` an event is given up, in milliseconds. */
  readonly timeoutMs: number;
  /** Gives an event up. */
  readonly onTimeout: (entry: Entry) => void;
  /** Told of every end. */
  readonly onSettled: () => void;
  /** Told of every refusal; it does not throw. */
  readonly onRejected: (error: PublishError) => void;
}

/** A timer that rings so much too late did not run meanwhile, and nor did anything else. */
const SUSPENDED_MS = 2_000;

/** No events yet. */
export function createPendingEvents({
  timers,
  timeoutMs,
  onTimeout,
  onSettled,
  onRejected,
}: PendingEventsOptions): PendingEvents {
  /** In the order of their deadlines. */
  const entries = new Set<Entry>();
  /** What is to be done when all entries of a set have ended. */
  const watchers = new Map<Set<Entry>, () => void>();
  /** All that has not ended is in these; what comes next joins the last. */
  const flushGroups: [FlushGroup, ...FlushGroup[]] = [{ remaining: 0, onSettled: () => undefined }];
  let bytes = 0;
  let timer: Timer | undefined;
  /** When the timer is to ring. */
  let due = 0;

  const settle = (entry: Entry): boolean => {
    if (!entries.delete(entry)) return false;
    bytes -= entry.bytes;
    entry.release?.();
    if (entries.size === 0) {
      timers.clear(timer);
      timer = undefined;
    }
    for (const [remaining, callback] of watchers) {
      if (!remaining.delete(entry) || remaining.size > 0) continue;
      watchers.delete(remaining);
      callback();
    }
    entry.flushGroup!.remaining -= 1;
    while (flushGroups.length > 1 && flushGroups[0].remaining === 0) flushGroups.shift()!.onSettled();
    onSettled();
    return true;
  };

  const schedule = (ms: number): void => {
    due = performance.now() + Math.min(ms, MAX_TIMER_MS);
    timer = timers.set(ms, expire);
  };
  const expire = (): void => {
    timer = undefined;
    const now = performance.now();
    // A laptop slept, or a debugger held everything: nobody has tried to send meanwhile, and the time begins anew. Once for each: where timers
    // are always late, as in hidden tabs, nothing would ever be given up.
    if (now - due > SUSPENDED_MS) {
      for (const entry of entries) {
        if (!entry.isExtended) entry.deadline = now + timeoutMs;
        entry.isExtended = true;
      }
    }
    for (const entry of entries) {
      if (entry.deadline > now) {
        schedule(entry.deadline - now);
        return;
      }
      onTimeout(entry);
    }
  };

  return {
    entries,
    get size() {
      return { events: entries.size, bytes };
    },
    add(entry) {
      entry.deadline = performance.now() + timeoutMs;
      const group = flushGroups.at(-1)!;
      group.remaining += 1;
      entry.flushGroup = group;
      entries.add(entry);
      bytes += entry.bytes;
      if (timer === undefined) schedule(timeoutMs);
    },
    accept(entry, receipt) {
      if (settle(entry)) entry.resolve(receipt);
    },
    reject(entry, reason, text) {
      if (!settle(entry)) return;
      const { lastError: answer } = entry;
      const outcome = entry.isInFlight || entry.isUnknown ? "unknown" : "refused";
      const { events } = fromBinary(BatchCreateEventsRequestSchema, entry.request);
      const error = new PublishError(events[0]!, { reason, outcome, text, answer });
      entry.reject(error);
      onRejected(error);
    },
    whenSettled(awaited, callback) {
      const remaining = new Set(awaited);
      watchers.set(remaining, callback);
      return () => void watchers.delete(remaining);
    },
    whenAllSettled(callback) {
      flushGroups.at(-1)!.onSettled = callback;
      flushGroups.push({ remaining: 0, onSettled: () => undefined });
    },
  };
}
