import { create } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import {
  type BatchCreateEventsRequest,
  BatchCreateEventsRequestSchema,
  type EventResult,
  type IngestService,
} from "../gen/weir/v1/ingest_pb.ts";
import { type BatchLimits, type KeyQueues } from "./key-queues.ts";
import { backoffMs, errorOfStatus, isRetryable, isOutcomeUnknown } from "../rpc/retry.ts";
import { type Timer, type Timers } from "../timers.ts";
import { isUnsent } from "../rpc/unsent.ts";
import { type Entry, type PendingEvents } from "./pending-events.ts";
import { callFor, type TraceContext } from "./trace-context.ts";

/** Maximum concurrent calls. They never share a key (docs/internals/decisions/publisher.md). */
const CONCURRENCY = 4;
/** Applies even if the client has no timeout, because a few hanging calls would block all sending. */
const MAX_CALL_MS = 60_000;
/** The field number of BatchCreateEventsRequest.events. */
const EVENTS_FIELD = 1;

/** The clients that have had a response from Weir. A publisher can be short-lived, so it learns this from its client. */
const succeededClients = new WeakSet<SenderOptions["ingest"]>();

/** Sends queued events in batches. */
export interface Sender {
  /** Call after queueing an event. */
  wake(): void;
  /** Sends queued events without waiting for `lingerMs`. */
  sendNow(): void;
}

/** Options of {@link createSender}. */
export interface SenderOptions {
  /** Its transport must use binary protobuf. */
  readonly ingest: Client<typeof IngestService>;
  /** Whether each call gets a new token, which makes an expired token worth a retry. */
  readonly hasFreshTokens: boolean;
  readonly queues: KeyQueues<Entry>;
  readonly pending: PendingEvents;
  readonly timers: Timers;
  readonly limits: Readonly<BatchLimits>;
  readonly lingerMs: number;
}

/**
 * Creates a sender. Each event in a batch is either settled by its own result or requeued. A key is not sent while one
 * of its events is in flight or waiting for a retry. A call is aborted once all its events have settled.
 */
export function createSender(options: SenderOptions): Sender {
  const { ingest, hasFreshTokens, queues, pending, timers, lingerMs } = options;
  const limits = { ...options.limits };
  const { open } = queues;
  let calls = 0;
  /** Consecutive failed calls. */
  let failures = 0;
  /** Whether the queued events have lingered long enough. */
  let isDue = false;
  let linger: Timer | undefined;
  let pause: Timer | undefined;
  /** When the pause ends, by performance.now(). */
  let pausedUntil = 0;

  const wake = (): void => {
    // After a failure, probe with one call at a time until one succeeds.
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
    const call = new AbortController();
    const countdown = { remaining: batch.length, onSettled: () => call.abort() };
    for (const entry of batch) {
      entry.call = countdown;
      entry.attempts += 1;
    }
    const limit = timers.set(MAX_CALL_MS, () =>
      call.abort(new ConnectError("the call timed out", Code.DeadlineExceeded)),
    );
    let failure: unknown;
    const response = await callFor(
      batch.map(({ caller }) => caller),
      (traceContexts) => ingest.batchCreateEvents(requestOf(batch, traceContexts), { signal: call.signal }),
    ).catch((error: unknown) => void (failure = error));
    if (response !== undefined) succeededClients.add(ingest);
    timers.clear(limit);
    calls -= 1;
    for (const entry of batch) entry.call = undefined;
    const error = weirErrorOf(failure);
    if (error === undefined) handleResults(batch, response?.results ?? []);
    else handleCallError(batch, error, isUnsent(failure));
    // Events queued during the call have lingered long enough.
    sendNow();
  };

  /** Records an event's error, and rejects the event unless the error is retryable. */
  const shouldRetry = (entry: Entry, error: WeirError, wasUnsent = false): boolean => {
    entry.lastError = error;
    entry.isUnknown ||= !wasUnsent && isOutcomeUnknown(error);
    if (isRetryable(error, { hasFreshTokens, hasSucceeded: succeededClients.has(ingest) }))
      return pending.entries.has(entry);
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
    const retrying = new Set(retries.map(({ key }) => key));
    queues.reopen(batch.map(({ key }) => key).filter((key) => !retrying.has(key)));
    if (retrying.size === 0) return;
    timers.set(waitMs, () => {
      queues.reopen(retrying);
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
    // If several calls fail together, the longest pause wins.
    if (pause !== undefined && until <= pausedUntil) return;
    timers.clear(pause);
    pausedUntil = until;
    pause = timers.set(pauseMs, () => {
      pause = undefined;
      sendNow();
    });
  };

  /** Halves the batch limit if the batch was rejected only for its size. Returns whether it did. */
  const shrink = (batch: readonly Entry[], { reason, metadata }: WeirError): boolean => {
    if (batch.length === 1 || (reason !== "TOO_LARGE" && reason !== "MESSAGE_TOO_LARGE")) return false;
    if (metadata["unit"] === "events") limits.events = Math.min(limits.events, batch.length >> 1);
    else limits.bytes = Math.min(limits.bytes, batch.reduce((sum, { bytes }) => sum + bytes, 0) >> 1);
    return true;
  };

  return { wake, sendNow };
}

function requestOf(batch: readonly Entry[], traceContexts: TraceContext[]): BatchCreateEventsRequest {
  const request = create(BatchCreateEventsRequestSchema, { traceContexts });
  // Each event is already encoded as a one-field request with a one-byte tag. Reuse those bytes as unknown fields,
  // which are identical to `events` on the wire.
  request.$unknown = batch.map((entry) => ({
    no: EVENTS_FIELD,
    wireType: WireType.LengthDelimited,
    data: entry.request.subarray(1),
  }));
  return request;
}
