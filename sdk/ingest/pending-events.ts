import { fromBinary } from "@bufbuild/protobuf";
import { type PlainReceipt, toPlainReceipt } from "../cloudevents/plain-event.ts";
import { type WeirError } from "../rpc/error.ts";
import { type Receipt } from "../gen/weir/v1/event_pb.ts";
import { BatchCreateEventsRequestSchema } from "../gen/weir/v1/ingest_pb.ts";
import { type Queued } from "./key-queues.ts";
import { PublishError, type PublishReason } from "./publish-error.ts";
import { markAsPrepared } from "./publisher-input.ts";
import { MAX_TIMER_MS, type Timer, type Timers } from "../timers.ts";
import type { CallerContext } from "./trace-context.ts";

/** An event passed to `publish`. */
export interface Entry extends Queued {
  /** The events added between the same two flushes. */
  flushGroup: Countdown | undefined;
  /** A batch request with only this event, encoded once and reused for retries. */
  readonly request: Uint8Array;
  /** The OpenTelemetry context in which `publish` was called. */
  readonly caller: CallerContext;
  readonly resolve: (receipt: PlainReceipt) => void;
  readonly reject: (error: PublishError) => void;
  /** Cleanup to run when the event settles. */
  readonly release: (() => void) | undefined;
  /** Asks the event's caller for another token. Only an event that has its caller's own token has this function. */
  renewToken: (() => void) | undefined;
  /** The timer that runs while the event waits for its token. */
  timer: Timer | undefined;
  /** When the queue last moved before the event's first attempt, by performance.now(). It is undefined until that attempt. */
  reachedFrontAt: number | undefined;
  /** How often the event's timeout was restarted because it was waiting in a queue that moved. */
  restarts: number;
  /** When the event times out, by performance.now(). */
  deadline: number;
  /** Whether the deadline was extended because the process was suspended. */
  isExtended: boolean;
  attempts: number;
  /** The running call that carries the event, if there is one. */
  call: Countdown | undefined;
  /** Whether an earlier call may have published the event. */
  isUnknown: boolean;
  lastError: WeirError | undefined;
}

/** Counts the unsettled events of a call or a flush. */
export interface Countdown {
  /** How many have not settled. */
  remaining: number;
  /** Called once they have all settled. A flush also waits for all earlier flushes. */
  onSettled(this: void): void;
}

/** Tracks the events that have been neither acknowledged nor rejected. */
export interface PendingEvents {
  readonly size: { readonly events: number; readonly bytes: number };
  readonly entries: ReadonlySet<Entry>;
  add(entry: Entry): void;
  /** Settles an event with its receipt. Like `reject`, does nothing if the event has already settled. */
  accept(entry: Entry, receipt: Receipt): void;
  reject(entry: Entry, reason: PublishReason, text: string): void;
  /** Calls `callback` once all currently pending events have settled. There must be at least one. */
  whenAllSettled(callback: () => void): void;
}

/** Options of {@link createPendingEvents}. */
export interface PendingEventsOptions {
  readonly timers: Timers;
  /** How long after `add` an event times out. */
  readonly timeoutMs: number;
  /** Settles the event. If it does not, the event's timeout restarts. */
  readonly onTimeout: (entry: Entry) => void;
  /** Called whenever an event settles. */
  readonly onSettled: () => void;
  /** Called for every rejected event. Must not throw. */
  readonly onRejected: (error: PublishError) => void;
}

/** A timer that fires this late means that the whole process was suspended. */
const SUSPENDED_MS = 2_000;

/** Creates an empty tracker. */
export function createPendingEvents({
  timers,
  timeoutMs,
  onTimeout,
  onSettled,
  onRejected,
}: PendingEventsOptions): PendingEvents {
  /** In deadline order. */
  const entries = new Set<Entry>();
  /** Every pending event belongs to one group. New events join the last. */
  const flushGroups: [Countdown, ...Countdown[]] = [{ remaining: 0, onSettled: () => undefined }];
  let bytes = 0;
  let timer: Timer | undefined;
  /** When the timer should fire. */
  let due = 0;

  const settle = (entry: Entry): boolean => {
    if (!entries.delete(entry)) return false;
    bytes -= entry.bytes;
    entry.release?.();
    if (entry.timer !== undefined) timers.clear(entry.timer);
    if (entries.size === 0) {
      timers.clear(timer);
      timer = undefined;
    }
    if (entry.call && --entry.call.remaining === 0) entry.call.onSettled();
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
    // After a laptop sleeps or a debugger pauses, nothing has been attempted, so restart the timeout. Do it only once
    // per event: in hidden tabs timers are always late, and events would never time out.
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
      if (!entries.delete(entry)) continue;
      entry.deadline = now + timeoutMs;
      entries.add(entry);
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
      if (settle(entry)) entry.resolve(toPlainReceipt(receipt));
    },
    reject(entry, reason, text) {
      if (!settle(entry)) return;
      const { lastError: answer } = entry;
      const outcome = entry.call || entry.isUnknown ? "unknown" : "refused";
      const { events } = fromBinary(BatchCreateEventsRequestSchema, entry.request);
      const error = new PublishError(markAsPrepared(events[0]!), { reason, outcome, text, answer });
      entry.reject(error);
      onRejected(error);
    },
    whenAllSettled(callback) {
      flushGroups.at(-1)!.onSettled = callback;
      flushGroups.push({ remaining: 0, onSettled: () => undefined });
    },
  };
}
