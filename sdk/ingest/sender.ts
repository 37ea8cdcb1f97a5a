import { create } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import {
  BatchCreateEventsRequestSchema,
  type EventResult,
  type IngestService,
} from "../gen/weir/v1/ingest_pb.ts";
import { type BatchLimits, type KeyQueues } from "./key-queues.ts";
import { backoffMs, errorOfStatus, isRetryable, isOutcomeUnknown } from "../rpc/retry.ts";
import { type Timer, type Timers } from "../timers.ts";
import { isUnsent } from "../rpc/unsent.ts";
import { type Entry, type PendingEvents } from "./pending-events.ts";

/** How many calls are under way at once, with events of different keys (docs/decisions/publisher.md). */
const CONCURRENCY = 4;
/** A call is broken off after this many milliseconds, also where the client sets no deadline: few that hang would stop all. */
const MAX_CALL_MS = 60_000;
/** The number of BatchCreateEventsRequest.events. */
const EVENTS_FIELD = 1;

/** Sends what waits in lanes. */
export interface Sender {
  /** To be called when something was added. */
  wake(): void;
  /** Sends what waits now without waiting for more. */
  sendNow(): void;
}

/** What sending needs. */
export interface SenderOptions {
  /** Its transport speaks protobuf. */
  readonly ingest: Client<typeof IngestService>;
  /** Whether every call has a token of its own, so that an expired one is no reason to give up. */
  readonly hasFreshTokens: boolean;
  readonly queues: KeyQueues<Entry>;
  readonly pending: PendingEvents;
  readonly timers: Timers;
  readonly limits: Readonly<BatchLimits>;
  readonly lingerMs: number;
}

/**
 * Sends batches, each event of which is settled by its own answer or put back to be sent again. Nothing of a key is sent
 * while something of it is under way or waits for its repeat. A call is broken off once all of its events have ended.
 */
export function createSender(options: SenderOptions): Sender {
  const { ingest, hasFreshTokens, queues, pending, timers, lingerMs } = options;
  const limits = { ...options.limits };
  const { open } = queues;
  let calls = 0;
  /** How many calls have failed since the last that did not. */
  let failures = 0;
  /** Whether what waits has waited long enough. */
  let isDue = false;
  let linger: Timer | undefined;
  let pause: Timer | undefined;
  /** When the pause ends, by performance.now(). */
  let pausedUntil = 0;

  const wake = (): void => {
    // While Weir is in trouble, one call at a time finds out whether it still is.
    const maxCalls = failures > 0 ? 1 : CONCURRENCY;
    const isEnough = (): boolean => isDue || open.events >= limits.events || open.bytes >= limits.bytes;
    while (pause === undefined && calls < maxCalls && open.events > 0 && isEnough())
      void send(queues.take(limits));
    if (open.events > 0) {
      if (!isDue) linger ??= timers.set(lingerMs, sendNow);
      return;
    }
    isDue = false;
    timers.clear(linger);
    linger = undefined;
  };

  const sendNow = (): void => {
    timers.clear(linger);
    linger = undefined;
    isDue = true;
    wake();
  };

  const send = async (batch: readonly Entry[]): Promise<void> => {
    calls += 1;
    for (const entry of batch) {
      entry.isInFlight = true;
      entry.attempts += 1;
    }
    const request = create(BatchCreateEventsRequestSchema);
    // Each is encoded: a request of one field, whose tag is a byte. On the wire the unknown fields are `events`.
    request.$unknown = batch.map((entry) => ({
      no: EVENTS_FIELD,
      wireType: WireType.LengthDelimited,
      data: entry.request.subarray(1),
    }));
    const call = new AbortController();
    const release = pending.whenSettled(batch, () => call.abort());
    const limit = timers.set(MAX_CALL_MS, () =>
      call.abort(new ConnectError("no answer came in time", Code.DeadlineExceeded)),
    );
    let failure: unknown;
    const response = await ingest
      .batchCreateEvents(request, { signal: call.signal })
      .catch((error: unknown) => void (failure = error));
    release();
    timers.clear(limit);
    calls -= 1;
    for (const entry of batch) entry.isInFlight = false;
    const error = weirErrorOf(failure);
    if (error === undefined) handleResults(batch, response?.results ?? []);
    else handleCallError(batch, error, isUnsent(failure));
    // What gathered meanwhile has waited long enough.
    sendNow();
  };

  /** Takes note of an event's error; false where that settles it. */
  const shouldRetry = (entry: Entry, error: WeirError, wasUnsent = false): boolean => {
    entry.lastError = error;
    entry.isUnknown ||= !wasUnsent && isOutcomeUnknown(error);
    if (isRetryable(error, hasFreshTokens)) return pending.entries.has(entry);
    pending.reject(entry, error.reason ?? "UNREACHABLE", error.message);
    return false;
  };

  const handleResults = (batch: readonly Entry[], results: readonly EventResult[]): void => {
    failures = 0;
    let waitMs = 0;
    const retries = batch.filter((entry, index) => {
      const outcome = results[index]?.outcome;
      if (outcome?.case === "receipt") {
        pending.accept(entry, outcome.value);
        return false;
      }
      const error = errorOfStatus(outcome?.value);
      if (!shouldRetry(entry, error)) return false;
      waitMs = Math.max(waitMs, backoffMs(entry.attempts, error.retryAfterMs));
      return true;
    });
    queues.requeue(retries);
    const held = new Set(retries.map(({ key }) => key));
    queues.reopen(batch.map(({ key }) => key).filter((key) => !held.has(key)));
    if (held.size === 0) return;
    timers.set(waitMs, () => {
      queues.reopen(held);
      sendNow();
    });
  };

  const handleCallError = (batch: readonly Entry[], error: WeirError, wasUnsent: boolean): void => {
    const hasShrunk = shrink(batch, error);
    const retries = batch.filter((entry) =>
      hasShrunk ? pending.entries.has(entry) : shouldRetry(entry, error, wasUnsent),
    );
    queues.requeue(retries);
    queues.reopen(batch.map(({ key }) => key));
    if (hasShrunk || retries.length === 0) return;
    if (pause === undefined) failures += 1;
    const pauseMs = backoffMs(failures, error.retryAfterMs);
    const until = performance.now() + pauseMs;
    // Of calls that fail together, the longest pause that one of them asks for.
    if (pause !== undefined && until <= pausedUntil) return;
    timers.clear(pause);
    pausedUntil = until;
    pause = timers.set(pauseMs, () => {
      pause = undefined;
      sendNow();
    });
  };

  /** Where a batch was refused for its size alone, later ones are smaller. */
  const shrink = (batch: readonly Entry[], { reason, metadata }: WeirError): boolean => {
    if (batch.length === 1 || (reason !== "TOO_LARGE" && reason !== "MESSAGE_TOO_LARGE")) return false;
    if (metadata["unit"] === "events") limits.events = Math.min(limits.events, batch.length >> 1);
    else limits.bytes = Math.min(limits.bytes, batch.reduce((sum, { bytes }) => sum + bytes, 0) >> 1);
    return true;
  };

  return { wake, sendNow };
}
