/// <reference lib="esnext.disposable" preserve="true" />
import { create, toBinary } from "@bufbuild/protobuf";
import { type Client } from "@connectrpc/connect";
import { onAbort } from "./abort-listeners.ts";
import { attributeOf, isWellFormed } from "../cloudevents/read-message.ts";
import type { NewEvent, PlainReceipt } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { type CloudEvent } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { BatchCreateEventsRequestSchema, type IngestService } from "../gen/weir/v1/ingest_pb.ts";
import { warnOnce } from "../logger.ts";
import type { WeirClientOptions } from "../rpc/transport.ts";
import { checkKeys } from "../checks.ts";
import { createKeyQueues } from "./key-queues.ts";
import { createBufferSlots } from "./buffer-slots.ts";
import { PublishError, type PublishReason } from "./publish-error.ts";
import { PUBLISHER_KEYS, refusal, toMessage } from "./publisher-input.ts";
import { createSender } from "./sender.ts";
import { createTimers } from "../timers.ts";
import { createPendingEvents, type Entry } from "./pending-events.ts";
import { activeContext } from "./trace-context.ts";

/** Batching, buffering and timeout options of a publisher. */
export interface PublisherOptions {
  /** The maximum number of events per batch. Default 256, which is Weir's limit. */
  readonly batchEvents?: number | undefined;
  /** The maximum size of a batch in bytes. A larger event is sent alone. Default 1,000,000. Weir's limit is 8 MiB. */
  readonly batchBytes?: number | undefined;
  /**
   * How long an event waits for other events to join its batch, in milliseconds. By default, it waits only until 5 ms after
   * the previous batch was sent, so a quiet publisher sends it at once.
   */
  readonly lingerMs?: number | undefined;
  /** The buffer's capacity in events, including the events in flight. Default 10,000. */
  readonly bufferEvents?: number | undefined;
  /** The buffer's capacity in bytes. Default 32 MiB. */
  readonly bufferBytes?: number | undefined;
  /**
   * What `publish` does when the buffer is full. "wait" (the default) queues the event anyway, so await its receipt or
   * `ready()` to keep the buffer within its limits. "refuse" rejects immediately with BUFFER_FULL, so the limits always
   * hold.
   */
  readonly onFull?: "wait" | "refuse" | undefined;
  /** How long to keep retrying an event, in milliseconds. Default 120,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * Called for every event that is not acknowledged, including an invalid one. If it is set, the promises from `publish`
   * need no rejection handler.
   */
  readonly onRefused?: ((error: PublishError) => void) | undefined;
  /**
   * Aborting this signal stops the publisher immediately: running calls are aborted and pending events are rejected
   * with CANCELLED.
   */
  readonly signal?: AbortSignal | undefined;
}

/** Publishes events in batches, and retries transient failures. */
// oxlint-disable-next-line typescript/no-explicit-any -- With unknown, a typed client's publisher would not be a `Publisher`.
export interface Publisher<Events = any> extends AsyncDisposable {
  /**
   * Resolves with the receipt once the event is on the log. Rejects with a PublishError if the event was rejected, or
   * if the publisher gave up without knowing the outcome. The event joins the trace of the active OpenTelemetry span.
   *
   * It accepts a plain event or the result of `cloudEvent`. Like `weir.publish`, it fills in a plain event's id and
   * time.
   *
   * Events with the same key (the partitionkey extension, otherwise source and subject) reach the log in call order:
   * while an event is being retried, later events with its key wait. An event that is rejected or times out does not
   * block other events. Handlers see this order only in an ordered subscription.
   *
   * Aborting the signal ends the wait. An event that has not been sent by then never will be; if it was sent, its
   * outcome is unknown.
   */
  publish<Data = unknown>(
    event: TypedEvent<Events, NewEvent<Data>> | CloudEvent,
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<PlainReceipt>;
  /**
   * Applies backpressure: resolves when the buffer has room, and reserves a slot for one second. Callers are served in
   * the order in which they called. If every producer awaits it before publishing, the buffer stays within its limits,
   * except that the last event may exceed the byte limit. Never rejects.
   */
  ready(): Promise<void>;
  /** Sends buffered events now, and resolves when they have all been acknowledged or rejected. Never rejects. */
  flush(): Promise<void>;
  /** Stops accepting events and flushes. `await using` calls it. */
  close(): Promise<void>;
  /** The events that have been neither acknowledged nor rejected yet. */
  readonly buffered: { readonly events: number; readonly bytes: number };
}

/** With the 30 seconds of `weir.publish`, an event waits for at most ten minutes. */
const MAX_RESTARTS = 19;
const BACKLOG_ADVICE =
  "events are waiting in publish behind others whose tokens differ, are slow or fail. Only events with the same token share a request, so cache your tokens.";

/**
 * Creates a publisher. The transport of `ingest` must use binary protobuf. An event that does not fit its schema is
 * refused. Throws a RangeError for an invalid limit.
 *
 * `isShared` is for `weir.publish`, which has checked its events already. If the token is a function, a shared publisher
 * sends each event with the token of its own caller, so the transport must add no token.
 */
export function createPublisher(
  ingest: Client<typeof IngestService>,
  options: PublisherOptions = {},
  client: Partial<WeirClientOptions> & SchemaOptions = {},
  isShared = false,
): Publisher {
  const clientOptions = isShared ? {} : client;
  const getToken = isShared && typeof client.token === "function" ? client.token : undefined;
  checkKeys(options, PUBLISHER_KEYS);
  const { batchEvents = 256, batchBytes = 1_000_000, lingerMs, timeoutMs = 120_000 } = options;
  const { bufferEvents = 10_000, bufferBytes = 2 ** 25, onFull = "wait", onRefused, signal: stop } = options;
  const numeric = { batchEvents, batchBytes, timeoutMs, bufferEvents, bufferBytes, lingerMs: lingerMs ?? 0 };
  for (const [name, value] of Object.entries(numeric)) {
    const minimum = name === "lingerMs" ? 0 : 1;
    if (!(value >= minimum)) throw new RangeError(`${name} must be at least ${minimum}, not ${value}`);
    if (name.endsWith("Events") && value % 1)
      throw new RangeError(`${name} must be an integer, not ${value}`);
  }

  // In a microtask, so that an exception in the callback is reported without corrupting the publisher's state.
  const report = (error: PublishError): void => {
    if (onRefused !== undefined) queueMicrotask(() => onRefused(error));
  };
  const timers = createTimers();
  const queues = createKeyQueues<Entry>();
  const pending = createPendingEvents({
    timers,
    timeoutMs,
    onSettled: () => slots.free(),
    onRejected: report,
    onTimeout(entry) {
      // Events can queue for their tokens, or for a round trip each. An event does not fail for waiting in a queue that moves.
      const isQueueMoving = getToken && performance.now() - sender.lastMoveAheadOf(entry) < timeoutMs / 2;
      if (isQueueMoving && entry.restarts < MAX_RESTARTS) {
        entry.restarts += 1;
        return warnOnce(client, BACKLOG_ADVICE);
      }
      const last = entry.lastError;
      const reason = last === undefined ? "DEADLINE_EXCEEDED" : (last.reason ?? "UNREACHABLE");
      const text = `timed out after ${String(timeoutMs * (entry.restarts + 1))} ms`;
      if (isQueueMoving) giveUp(entry, reason, `${text}, because ${BACKLOG_ADVICE}`);
      else giveUp(entry, reason, last === undefined ? `${text} (no response)` : text);
    },
  });
  const limits = { events: batchEvents, bytes: batchBytes };
  const slots = createBufferSlots({ events: bufferEvents, bytes: bufferBytes }, () => pending.size, timers);
  const sender = createSender({ ingest, client, getToken, queues, pending, timers, limits, lingerMs });
  let isClosed = false;

  const giveUp = (entry: Entry, reason: PublishReason, text: string): void => {
    sender.remove(entry);
    const last = entry.lastError;
    pending.reject(entry, reason, last === undefined ? text : `${text} (last error: ${last.message})`);
  };
  const end = (): void => {
    isClosed = true;
    slots.open();
    for (const entry of pending.entries) giveUp(entry, "CANCELLED", "the publisher's signal was aborted");
    timers.clearAll();
  };
  const flush = async (): Promise<void> => {
    if (pending.entries.size === 0) return;
    await new Promise<void>((resolve) => {
      pending.whenAllSettled(resolve);
      sender.sendNow();
    });
  };
  const close = async (): Promise<void> => {
    isClosed = true;
    await flush();
    // Producers waiting for a slot depend on a timer that is about to be cleared.
    slots.open();
    timers.clearAll();
    stop?.removeEventListener("abort", end);
  };
  if (stop?.aborted === true) end();
  stop?.addEventListener("abort", end, { once: true });

  /** Returns why a new event must be rejected, or undefined if it can be queued. */
  const whyRejected = (signal: AbortSignal | undefined): [PublishReason, string] | undefined => {
    if (signal?.aborted === true || stop?.aborted === true)
      return ["CANCELLED", "the signal was already aborted"];
    if (isClosed) return ["CLOSED", "the publisher is closed"];
    if (onFull === "refuse" && slots.isFull) return ["BUFFER_FULL", "the publisher's buffer is full"];
    return undefined;
  };

  return {
    publish(event, publishOptions) {
      checkKeys(publishOptions ?? {}, ["signal"]);
      const signal = publishOptions?.signal;
      const receipt = new Promise<PlainReceipt>((resolve, reject) => {
        const message = toMessage(event, clientOptions);
        const encoded = message instanceof PublishError ? message : encode(message);
        if (encoded instanceof PublishError) {
          reject(encoded);
          report(encoded);
          return;
        }
        const rejection = whyRejected(signal);
        const cancel = (): void => giveUp(entry, "CANCELLED", "the signal was aborted");
        const entry: Entry = {
          // A spread would be slower.
          key: encoded.key,
          request: encoded.request,
          bytes: encoded.bytes,
          caller: activeContext(),
          resolve,
          reject,
          release: signal && onAbort(signal, cancel),
          token: getToken ? undefined : "",
          renewToken: undefined,
          timer: undefined,
          reachedFrontAt: undefined,
          restarts: 0,
          flushGroup: undefined,
          deadline: 0,
          isExtended: false,
          attempts: 0,
          call: undefined,
          isUnknown: false,
          lastError: undefined,
        };
        pending.add(entry);
        if (rejection !== undefined) {
          pending.reject(entry, ...rejection);
          return;
        }
        queues.add(entry);
        slots.take(entry.bytes);
        sender.start(entry);
      });
      if (onRefused !== undefined) receipt.catch(() => {});
      return receipt;
    },
    ready: () => slots.ready(),
    flush,
    close,
    [Symbol.asyncDispose]: close,
    get buffered() {
      return pending.size;
    },
  };
}

function encode(event: CloudEvent): Pick<Entry, "key" | "request" | "bytes"> | PublishError {
  try {
    if (!isWellFormed(event))
      throw new TypeError("it contains a lone surrogate, which is not valid in UTF-8");
    const request = toBinary(
      BatchCreateEventsRequestSchema,
      create(BatchCreateEventsRequestSchema, { events: [event] }),
    );
    return { key: keyOf(event), request, bytes: request.length };
  } catch (error) {
    return refusal(event, error);
  }
}

/** Derives the partition key in the same way as the server. */
function keyOf(event: CloudEvent): string {
  const explicit = attributeOf(event, "partitionkey");
  if (explicit) return explicit;
  const subject = attributeOf(event, "subject");
  return subject === undefined ? event.source : `${event.source}#${subject}`;
}
