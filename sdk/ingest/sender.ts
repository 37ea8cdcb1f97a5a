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
import { createTokenSupplier, type TokenCallListener, type TokenFunction } from "./caller-token.ts";
import { type BatchLimits, type KeyQueues } from "./key-queues.ts";
import { backoffMs, errorOfStatus, isRetryable, isOutcomeUnknown } from "../rpc/retry.ts";
import { type Timer, type Timers } from "../timers.ts";
import { isUnsent } from "../rpc/unsent.ts";
import { type Entry, type PendingEvents } from "./pending-events.ts";
import type { TimerBackup } from "./timer-backup.ts";
import { callFor, type TraceContext } from "./trace-context.ts";

/** The most calls at a time with one token, and with all tokens. Two calls never have events with the same key. */
const MAX_CALLS_PER_TOKEN = 4;
const MAX_CALLS = 32;
/** Applies even if the client has no timeout, because a few hanging calls would block all sending. */
const MAX_CALL_MS = 60_000;
/** Without `lingerMs`, a batch that is not full waits until this long after the previous one was sent. */
const BATCH_INTERVAL_MS = 5;
/** While a call is running, events are arriving faster than Weir answers, so even `lingerMs: 0` waits this long. */
const MIN_BUSY_WAIT_MS = 1;
/** The field number of BatchCreateEventsRequest.events. */
const EVENTS_FIELD = 1;

/** The clients that have had a response from Weir. A publisher can be short-lived, so it learns this from its client. */
const succeededClients = new WeakSet<SenderOptions["client"]>();

/** What a sender does only on Node.js. */
export interface NodeFeatures {
  readonly onCall: TokenCallListener | undefined;
  readonly backUpTimer: TimerBackup;
}

/** By a client's options. Only node.ts adds entries, so that browsers do not load that code. */
export const nodeFeatures: WeakMap<object, (getToken?: TokenFunction) => NodeFeatures> = new WeakMap();

/** Sends queued events in batches. docs/internals/decisions/publisher.md explains its rules. */
export interface Sender {
  /** Call after queueing an event, in the async context of its caller. */
  start(entry: Entry): void;
  /** Removes an event that has been given up, and lets the later events of its key go ahead. */
  remove(entry: Entry): void;
  /** Sends queued events without waiting for `lingerMs`. */
  sendNow(): void;
  /**
   * When the queue in front of an event last moved, by performance.now(). The queue moves whenever a call succeeds, or an event
   * that never got a token is removed. Returns -Infinity if the queue has not moved, or if the event's own token function fails.
   */
  lastMoveAheadOf(entry: Entry): number;
}

/** Options of {@link createSender}. */
export interface SenderOptions {
  /** Its transport must use binary protobuf. */
  readonly ingest: Client<typeof IngestService>;
  /** The client's options. If `token` is a function, a call with an expired token is worth a retry. */
  readonly client: { readonly token?: unknown; readonly timeoutMs?: number | undefined };
  /** Returns the token of an event's caller. Without it, every event has the token "", and the transport adds the real one. */
  readonly getToken: TokenFunction | undefined;
  readonly queues: KeyQueues<Entry>;
  readonly pending: PendingEvents;
  readonly timers: Timers;
  readonly limits: Readonly<BatchLimits>;
  readonly lingerMs: number | undefined;
}

/** The backoff after a failed call. It applies only to that call's token, because the cause may be the token's own rate limit. */
interface TokenBackoff {
  readonly token: string;
  /** How many rounds of calls have failed in a row. Calls that fail during a pause belong to the same round. */
  failures: number;
  /** While this is set, no call is made with the token. `until` is by performance.now(). */
  pause?: { readonly timer: Timer; readonly until: number } | undefined;
}

/**
 * Creates a sender. Each event in a batch is either settled by its own result or requeued. A key is not sent while one
 * of its events is in flight or waiting for a retry. A call is aborted once all its events have settled.
 */
export function createSender(options: SenderOptions): Sender {
  const { ingest, client, getToken, queues, pending, timers, lingerMs } = options;
  const node = nodeFeatures.get(client)?.(getToken);
  const hasFreshTokens = typeof client.token === "function";
  const limits = { ...options.limits };
  const { open: queued } = queues;
  /** The token of each running call. */
  const tokensInFlight: string[] = [];
  let [sentAt, queueMovedAt] = [-Infinity, -Infinity];
  let backoff: TokenBackoff | undefined;
  /** Runs while queued events wait for others to join their batch. */
  let linger: Timer | undefined;
  /** Whether the queued events have waited long enough for others, so that a batch is sent even if it is not full. */
  let hasLingered = false;

  const maySend = (token: string): boolean => {
    const inFlight = tokensInFlight.filter((each) => each === token).length;
    if (backoff?.token !== token) return inFlight < MAX_CALLS_PER_TOKEN;
    // After a failure, probe with one call at a time until one succeeds.
    return backoff.pause === undefined && inFlight < (backoff.failures > 0 ? 1 : MAX_CALLS_PER_TOKEN);
  };

  const sendAfterLinger = (): void => {
    if (queued.events === 0 || linger !== undefined) return;
    // A test's fake clock can be behind `sentAt`.
    const elapsedMs = Math.abs(performance.now() - sentAt);
    const waitMs = Math.max(
      lingerMs ?? BATCH_INTERVAL_MS - elapsedMs,
      tokensInFlight.length > 0 ? MIN_BUSY_WAIT_MS : 0,
    );
    const timer = (linger = timers.set(waitMs, sendNow));
    node?.backUpTimer(waitMs, () => linger === timer && sendNow());
  };

  const stopLinger = (): void => {
    timers.clear(linger);
    linger = undefined;
  };

  /** Starts as many calls as the limits allow, for batches that are full or have lingered. */
  const sendReadyBatches = (): void => {
    const hasBatch = (): boolean =>
      hasLingered || queued.events >= limits.events || queued.bytes >= limits.bytes;
    // `take` moves a token that has more events to the end of this live list, so the loop reaches it again.
    for (const token of queues.readyTokens()) {
      if (tokensInFlight.length >= MAX_CALLS || !hasBatch()) break;
      if (maySend(token)) void send(token, queues.take(token, limits));
    }
    if (queued.events === 0) {
      hasLingered = false;
      stopLinger();
    } else if (!hasLingered) sendAfterLinger();
  };

  const sendNow = (): void => {
    stopLinger();
    hasLingered = true;
    sendReadyBatches();
  };

  const remove = (entry: Entry): void => {
    queues.remove(entry);
    if (getToken === undefined) return;
    if (entry.token === undefined && entry.attempts === 0) queueMovedAt = performance.now();
    sendAfterLinger();
  };

  const supplyTokens =
    getToken &&
    createTokenSupplier({
      getToken,
      onCall: node?.onCall,
      timers,
      timeoutMs: client.timeoutMs,
      onToken(entry, token) {
        entry.token = token;
        queues.refresh(entry.key);
        // The tokens of the events that were published with this one are about to arrive, and can join its batch.
        sendAfterLinger();
      },
      onError(entry, error) {
        if (recordError(entry, error, true)) return true;
        remove(entry);
        return false;
      },
    });

  const requeue = (retries: readonly Entry[]): void => {
    // A retry keeps a token that is still valid, because by now the token function may be reading another user.
    for (const entry of retries) {
      if (!supplyTokens || entry.lastError?.reason !== "TOKEN_EXPIRED") continue;
      entry.token = undefined;
      entry.renewToken!();
    }
    queues.requeue(retries);
  };

  const send = async (token: string, batch: readonly Entry[]): Promise<void> => {
    tokensInFlight.push(token);
    sentAt = performance.now();
    const call = new AbortController();
    const countdown = { remaining: batch.length, onSettled: () => call.abort() };
    for (const entry of batch) {
      entry.call = countdown;
      entry.attempts += 1;
      entry.reachedFrontAt ??= queueMovedAt;
    }
    const timeout = timers.set(MAX_CALL_MS, () =>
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
      queueMovedAt = performance.now();
      if (backoff?.token === token) backoff.failures = 0;
    }
    timers.clear(timeout);
    tokensInFlight.splice(tokensInFlight.indexOf(token), 1);
    for (const entry of batch) entry.call = undefined;
    const error = weirErrorOf(failure);
    if (error === undefined) handleResults(batch, response?.results ?? []);
    else handleCallError(token, batch, error, isUnsent(failure));
    // Events queued during the call have lingered long enough.
    sendNow();
  };

  /** Records an event's error, and rejects the event unless the error is retryable. Returns whether to retry the event. */
  const recordError = (entry: Entry, error: WeirError, wasUnsent: boolean, mayRenewToken = true): boolean => {
    entry.lastError = error;
    entry.isUnknown ||= !wasUnsent && isOutcomeUnknown(error);
    if (
      isRetryable(error, {
        hasFreshTokens: hasFreshTokens && mayRenewToken,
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
      if (!recordError(entry, error, false)) return false;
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
    const hasShrunk = shrinkBatches(batch, error);
    const retries = batch.filter((entry) => {
      if (hasShrunk) return pending.entries.has(entry);
      // A token that is still expired on the retry probably comes from the caller's request, and cannot be renewed. More retries
      // would only hold up the other callers with this key.
      const staysExpired = error.reason === "TOKEN_EXPIRED" && entry.lastError?.reason === error.reason;
      const mayRenewToken = !(staysExpired && queues.hasOtherToken(entry.key, token));
      return recordError(entry, error, wasUnsent, mayRenewToken);
    });
    if (hasShrunk || retries.length === 0) return retryAfter(0, batch, retries);
    // Only one token is paused at a time, so the events' keys must wait too. The exception is a token that has expired while its
    // event was queued, because a new token is all that the retry needs.
    const attempts = Math.min(...retries.map((entry) => entry.attempts));
    const keysMustWait = supplyTokens && (attempts > 1 || error.reason !== "TOKEN_EXPIRED");
    retryAfter(keysMustWait ? backoffMs(attempts, error.retryAfterMs) : 0, batch, retries);
    pauseToken(token, error);
  };

  /** Pauses the calls with a token. Only the token that failed last has a backoff. */
  const pauseToken = (token: string, { retryAfterMs }: WeirError): void => {
    if (backoff?.token !== token) {
      timers.clear(backoff?.pause?.timer);
      backoff = { token, failures: 0 };
    }
    const { pause } = backoff;
    if (pause === undefined) backoff.failures += 1;
    const pauseMs = backoffMs(backoff.failures, retryAfterMs);
    const until = performance.now() + pauseMs;
    // If several calls fail together, the longest pause wins.
    if (pause !== undefined && until <= pause.until) return;
    timers.clear(pause?.timer);
    const timer = timers.set(pauseMs, () => {
      backoff!.pause = undefined;
      sendNow();
    });
    backoff.pause = { timer, until };
  };

  /** Halves the batch limit if the batch was rejected only for its size. Returns whether it did. */
  const shrinkBatches = (batch: readonly Entry[], { reason, metadata }: WeirError): boolean => {
    if (batch.length === 1 || (reason !== "TOO_LARGE" && reason !== "MESSAGE_TOO_LARGE")) return false;
    if (metadata["unit"] === "events") limits.events = Math.min(limits.events, batch.length >> 1);
    else limits.bytes = Math.min(limits.bytes, batch.reduce((sum, { bytes }) => sum + bytes, 0) >> 1);
    return true;
  };

  return {
    start: (entry) => (supplyTokens ? void supplyTokens(entry) : sendReadyBatches()),
    remove,
    sendNow,
    lastMoveAheadOf({ reachedFrontAt, token, lastError }) {
      if (reachedFrontAt !== undefined) return reachedFrontAt;
      const isTokenFailing = token === undefined && lastError !== undefined;
      return isTokenFailing ? -Infinity : queueMovedAt;
    },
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
