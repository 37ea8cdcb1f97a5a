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
import { supplyTokens, tokenSharing, type TokenSupply } from "./caller-token.ts";
import { type BatchLimits, type KeyQueues } from "./key-queues.ts";
import { backoffMs, errorOfStatus, isRetryable, isOutcomeUnknown } from "../rpc/retry.ts";
import { type Timer, type Timers } from "../timers.ts";
import { isUnsent } from "../rpc/unsent.ts";
import { type Entry, type PendingEvents } from "./pending-events.ts";
import { callFor, type TraceContext } from "./trace-context.ts";

/** Maximum concurrent calls with one token, and in all. They never share a key (docs/internals/decisions/publisher.md). */
const CALLS_PER_TOKEN = 4;
const MAX_CALLS = 32;
/** Applies even if the client has no timeout, because a few hanging calls would block all sending. */
const MAX_CALL_MS = 60_000;
/** The field number of BatchCreateEventsRequest.events. */
const EVENTS_FIELD = 1;

/** The clients that have had a response from Weir. A publisher can be short-lived, so it learns this from its client. */
const succeededClients = new WeakSet<SenderOptions["client"]>();

/** Sends queued events in batches. */
export interface Sender {
  /** Call after queueing an event, in the async context of its caller. */
  start(entry: Entry): void;
  /** Removes an event that has been given up, and lets the later events of its key go ahead. */
  remove(entry: Entry): void;
  /** Sends queued events without waiting for `lingerMs`. */
  sendNow(): void;
  /** When a call last succeeded, or an event was removed because it never got a token, by performance.now(). */
  progressTime(): number;
}

/** Options of {@link createSender}. */
export interface SenderOptions {
  /** Its transport must use binary protobuf. */
  readonly ingest: Client<typeof IngestService>;
  /** The client's options. A token function makes an expired token worth a retry. */
  readonly client: { readonly token?: unknown; readonly timeoutMs?: number | undefined };
  /** Returns the token of an event's caller. Without it, every event has the token "", and the transport adds the real one. */
  readonly getToken: TokenSupply["getToken"] | undefined;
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
  const { ingest, client, getToken, queues, pending, timers, lingerMs } = options;
  const hasFreshTokens = typeof client.token === "function";
  const limits = { ...options.limits };
  const { open } = queues;
  /** The token of each running call. */
  const calls: string[] = [];
  let progressTime = -Infinity;
  /** The token of the last failed call. Only this token is paused, because the fault may be its own, such as a rate limit. */
  let failedToken: string | undefined;
  /** Consecutive failed calls with that token. */
  let failures = 0;
  /** Whether the queued events have lingered long enough. */
  let isDue = false;
  let linger: Timer | undefined;
  let pause: Timer | undefined;
  /** When the pause ends, by performance.now(). */
  let pausedUntil = 0;

  const maySend = (token: string): boolean => {
    const hasFailed = token === failedToken;
    if (hasFailed && pause !== undefined) return false;
    // After a failure, probe with one call at a time until one succeeds.
    return calls.filter((each) => each === token).length < (hasFailed && failures > 0 ? 1 : CALLS_PER_TOKEN);
  };

  const sendSoon = (): void => {
    if (open.events > 0) linger ??= timers.set(lingerMs, sendNow);
  };

  const wake = (): void => {
    const isEnough = (): boolean => isDue || open.events >= limits.events || open.bytes >= limits.bytes;
    // A token that has more to send comes round again.
    for (const token of queues.readyTokens()) {
      if (calls.length >= MAX_CALLS || !isEnough()) break;
      if (maySend(token)) void send(token, queues.take(token, limits));
    }
    if (open.events > 0) {
      if (!isDue) sendSoon();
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

  const remove = (entry: Entry): void => {
    queues.remove(entry);
    if (getToken === undefined) return;
    if (entry.token === undefined && entry.attempts === 0) progressTime = performance.now();
    sendSoon();
  };

  const supply: TokenSupply | undefined = getToken && {
    getToken,
    shareToken: tokenSharing.get(client)?.(getToken),
    timers,
    timeoutMs: client.timeoutMs,
    calls: { made: 0, lastAnswered: 0 },
    onToken(entry, token) {
      entry.token = token;
      queues.refresh(entry.key);
      // Not at once, because the other tokens of a burst are about to arrive.
      sendSoon();
    },
    onError(entry, error) {
      if (shouldRetry(entry, error, true)) return true;
      remove(entry);
      return false;
    },
  };

  const requeue = (retries: readonly Entry[]): void => {
    for (const entry of supply ? retries : []) {
      entry.token = undefined;
      entry.renewToken!();
    }
    queues.requeue(retries);
  };

  const send = async (token: string, batch: readonly Entry[]): Promise<void> => {
    calls.push(token);
    const call = new AbortController();
    const countdown = { remaining: batch.length, onSettled: () => call.abort() };
    for (const entry of batch) {
      entry.call = countdown;
      entry.attempts += 1;
      entry.turnTime ??= progressTime;
    }
    const limit = timers.set(MAX_CALL_MS, () =>
      call.abort(new ConnectError("the call timed out", Code.DeadlineExceeded)),
    );
    const callOptions = {
      signal: call.signal,
      ...(token && { headers: { authorization: `Bearer ${token}` } }),
    };
    let failure: unknown;
    const response = await callFor(
      batch.map(({ caller }) => caller),
      (traceContexts) => ingest.batchCreateEvents(requestOf(batch, traceContexts), callOptions),
    ).catch((error: unknown) => void (failure = error));
    if (response !== undefined) {
      succeededClients.add(client);
      progressTime = performance.now();
      if (token === failedToken) failures = 0;
    }
    timers.clear(limit);
    calls.splice(calls.indexOf(token), 1);
    for (const entry of batch) entry.call = undefined;
    const error = weirErrorOf(failure);
    if (error === undefined) handleResults(batch, response?.results ?? []);
    else handleCallError(token, batch, error, isUnsent(failure));
    // Events queued during the call have lingered long enough.
    sendNow();
  };

  /** Records an event's error, and rejects the event unless the error is retryable. */
  const shouldRetry = (entry: Entry, error: WeirError, wasUnsent = false, mayRenew = true): boolean => {
    entry.lastError = error;
    entry.isUnknown ||= !wasUnsent && isOutcomeUnknown(error);
    if (
      isRetryable(error, {
        hasFreshTokens: hasFreshTokens && mayRenew,
        hasSucceeded: succeededClients.has(client),
      })
    )
      return pending.entries.has(entry);
    pending.reject(entry, error.reason ?? "UNREACHABLE", error.message);
    return false;
  };

  const handleResults = (batch: readonly Entry[], results: readonly EventResult[]): void => {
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
    retryAfter(waitMs, batch, retries);
  };

  /** Requeues events, and holds back their keys for a time. The batch's other keys are reopened at once. */
  const retryAfter = (waitMs: number, batch: readonly Entry[], retries: readonly Entry[]): void => {
    requeue(retries);
    const retrying = new Set(waitMs > 0 ? retries.map(({ key }) => key) : []);
    queues.reopen(batch.map(({ key }) => key).filter((key) => !retrying.has(key)));
    if (retrying.size === 0) return;
    timers.set(waitMs, () => {
      queues.reopen(retrying);
      sendNow();
    });
  };

  const handleCallError = (
    token: string,
    batch: readonly Entry[],
    error: WeirError,
    wasUnsent: boolean,
  ): void => {
    const hasShrunk = shrink(batch, error);
    const retries = batch.filter((entry) => {
      if (hasShrunk) return pending.entries.has(entry);
      // A token that a caller took from its request cannot be renewed, and retries would only hold up the key's other callers.
      const staysExpired = error.reason === "TOKEN_EXPIRED" && entry.lastError?.reason === error.reason;
      return shouldRetry(entry, error, wasUnsent, !(staysExpired && queues.hasOtherToken(entry.key, token)));
    });
    if (hasShrunk || retries.length === 0) return retryAfter(0, batch, retries);
    // A renewed token may differ and so escape the pause, so the keys back off too. But a token can expire in the queue.
    const attempts = Math.min(...retries.map((entry) => entry.attempts));
    const backsOff = supply && (attempts > 1 || error.reason !== "TOKEN_EXPIRED");
    retryAfter(backsOff ? backoffMs(attempts, error.retryAfterMs) : 0, batch, retries);
    if (token !== failedToken) {
      timers.clear(pause);
      [failedToken, failures, pause] = [token, 0, undefined];
    }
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

  return {
    start: (entry) => (supply ? void supplyTokens(entry, supply) : wake()),
    remove,
    sendNow,
    progressTime: () => progressTime,
  };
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
