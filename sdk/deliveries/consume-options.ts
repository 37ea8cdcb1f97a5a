import { CONSUMER_TEXT_RULE, isConsumerText } from "../../lib/core/subscriptions/consumer.ts";
import { HOUR_MS } from "../../lib/core/time-units.ts";
import { checkNumber } from "../check-number.ts";
import { checkKeys } from "../checks.ts";
import type { Inbox } from "../inbox/inbox.ts";
import { type WeirError } from "../rpc/error.ts";
import { type ConsumedDelivery } from "./handler.ts";
import { type SchedulerOptions } from "./scheduler.ts";

/** Options of `consume`. */
export interface ConsumeOptions {
  /**
   * The name under which Weir lists this pull consumer. Consumers with the same name are listed once. Default: the host
   * and process id.
   */
  readonly name?: string | undefined;
  /**
   * The version of your code, such as a commit. Weir records the version and the consumer's name with each attempt, so
   * you can redeliver exactly the events that a bad deploy handled.
   */
  readonly version?: string | undefined;
  /**
   * How many handlers run concurrently. Default 10, or 9 with an inbox. Setting it turns prefetching off: the consumer
   * then has at most this many unacknowledged deliveries, so each handler waits for Weir between two events. Add
   * `prefetch: true` to keep fast handlers busy.
   */
  readonly concurrency?: number | undefined;
  /**
   * Prefetches deliveries at any `concurrency`, which raises the throughput of fast handlers several times. Prefetching
   * is on by default unless `concurrency` is set. It has no effect if the subscription has a maximum age, a limit or
   * coalescing.
   *
   * The consumer holds as many deliveries as its handlers can finish in 200 ms, up to 500. If a delivery has not
   * started within half a second, the consumer releases it without using an attempt.
   *
   * If you explicitly set this option to true in an ordered subscription, consecutive events with the same key are also
   * fetched together, and are handled one after another. A crash can then cause several events to be redelivered, so a
   * handler can see 1, 2, 3, 1, 2, 3, each as attempt 1.
   */
  readonly prefetch?: boolean | undefined;
  /**
   * Abort this signal for a graceful shutdown. The consumer stops pulling, and releases the deliveries that have not
   * started, without using an attempt. `consume` resolves once the running handlers have finished and Weir has their
   * results.
   */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long a graceful shutdown waits for running handlers, in milliseconds. Default: no limit. After the timeout, the
   * handlers' signals abort, their inbox transactions roll back, and their deliveries are released without using an
   * attempt. That takes at most three more seconds.
   */
  readonly stopTimeoutMs?: number | undefined;
  /**
   * How long a handler may run, in milliseconds. Default one hour, or five minutes with an inbox. After that time, the
   * consumer abandons the handler: its signal aborts, its lease is left to expire, and it no longer counts towards
   * `concurrency` or delays shutdown. The wait for an inbox's connection limit does not count.
   */
  readonly maxLeaseMs?: number | undefined;
  /**
   * What becomes of an event whose data does not match its type's schema, and so never reaches the handler. With "retry",
   * the default, the attempt fails, so that a deploy can mend the schema. With "reject", the delivery fails permanently,
   * so that it does not hold up its key in an ordered subscription.
   */
  readonly onInvalid?: "retry" | "reject" | undefined;
  /**
   * Receives the error when a handler throws or is abandoned, the inbox cannot begin a transaction, or a lease is lost.
   * Default: write to the client's `logger`.
   */
  readonly onError?: ((error: unknown, delivery: ConsumedDelivery) => unknown) | undefined;
  /** Called when the first pull succeeds, and again after each outage. */
  readonly onOpen?: (() => void) | undefined;
  /**
   * Called for each failed pull that will be retried. Default: write to the client's `logger`, at most once a minute.
   * If a proxy cuts off a long poll, the consumer makes its long polls half as long for the next hour.
   */
  readonly onLost?: ((error: WeirError) => void) | undefined;
}

/** Options of `consumeBatch`. */
export interface ConsumeBatchOptions extends ConsumeOptions {
  /**
   * The maximum number of events in a batch, up to 10,000. Default 100. A batch is also full once it has about 16 MiB
   * of payload.
   */
  readonly maxSize?: number | undefined;
  /** The maximum time that a batch waits for more events, in milliseconds, up to an hour. Default 1,000. */
  readonly maxWaitMs?: number | undefined;
  /** How many batches are handled concurrently. Default 1. */
  readonly concurrency?: number | undefined;
  /**
   * Fetches the next batch while a fast handler runs. In an ordered subscription, it also lets a batch contain several
   * events with the same key. Default true.
   */
  readonly prefetch?: boolean | undefined;
}

/** The option that gives a handler its transaction. */
export interface WithInbox<Tx> {
  /**
   * The result of `createInbox` in `@weir/sdk/outbox`. Each call of the handler then runs in a transaction that marks
   * its events as handled, and duplicates are skipped. The transaction commits if the handler succeeds. It rolls back
   * if the handler fails or is abandoned.
   */
  readonly inbox: Inbox<Tx>;
}

/** A consumer's valid options, with their defaults. */
export interface Settings
  extends
    Pick<ConsumeOptions, "name" | "version" | "signal" | "onInvalid" | "onError" | "onOpen" | "onLost">,
    Pick<SchedulerOptions, "slots" | "prefetch" | "maxSize" | "maxWaitMs" | "maxLeaseMs"> {
  readonly stopTimeoutMs: number;
  readonly inbox: Inbox | undefined;
}

type AnyOptions = ConsumeBatchOptions & Partial<WithInbox<unknown>>;

const KEYS = [
  "name",
  "version",
  "inbox",
  "concurrency",
  "prefetch",
  "maxLeaseMs",
  "signal",
  "stopTimeoutMs",
  "onInvalid",
  "onError",
  "onOpen",
  "onLost",
];
const DEFAULTS = { slots: 10, maxLeaseMs: HOUR_MS };
/**
 * Most pools have ten connections, and handlers that query the pool need one that no transaction holds. A transaction that hangs
 * keeps its locks, so it gets less time.
 */
const INBOX_DEFAULTS = { slots: 9, maxLeaseMs: 300_000 };

/** Reads the options of `consume`, which is a consumer whose batches have one event. Throws for an invalid one. */
export function readConsumeOptions(options: AnyOptions = {}): Settings {
  checkKeys(options, KEYS);
  return { ...readShared(options), maxSize: 1, maxWaitMs: 0 };
}

/** Reads the options of `consumeBatch`. Throws for an invalid one. */
export function readBatchOptions(options: AnyOptions = {}): Settings {
  checkKeys(options, ["maxSize", "maxWaitMs", ...KEYS]);
  const { maxSize = 100, maxWaitMs = 1_000, concurrency = 1, prefetch = true } = options;
  checkNumber("maxSize", maxSize, { min: 1, max: 10_000, isInteger: true });
  checkNumber("maxWaitMs", maxWaitMs, { min: 0, max: HOUR_MS });
  return { ...readShared({ ...options, concurrency, prefetch }), maxSize, maxWaitMs };
}

function readShared(options: AnyOptions): Omit<Settings, "maxSize" | "maxWaitMs"> {
  const {
    name,
    version,
    inbox,
    concurrency,
    prefetch,
    signal,
    stopTimeoutMs = Infinity,
    onInvalid,
    onError,
    onOpen,
    onLost,
  } = options;
  const defaults = inbox === undefined ? DEFAULTS : INBOX_DEFAULTS;
  const { maxLeaseMs = defaults.maxLeaseMs } = options;
  for (const [key, text] of Object.entries({ name, version }))
    if (text !== undefined && !(typeof text === "string" && isConsumerText(text)))
      throw new TypeError(`The option ${key} must be a string of ${CONSUMER_TEXT_RULE}`);
  if (inbox !== undefined && typeof inbox?.run !== "function")
    throw new TypeError('inbox must be the result of createInbox from "@weir/sdk/outbox"');
  if (![undefined, "retry", "reject"].includes(onInvalid))
    throw new TypeError('onInvalid must be "retry" or "reject"');
  if (onError !== undefined && typeof onError !== "function")
    throw new TypeError("onError must be a function");
  if (concurrency !== undefined) checkNumber("concurrency", concurrency, { min: 1, isInteger: true });
  if (prefetch !== undefined && typeof prefetch !== "boolean")
    throw new TypeError(
      "prefetch must be true or false. The consumer chooses the number of deliveries itself.",
    );
  if (!(maxLeaseMs >= 1)) throw new RangeError(`maxLeaseMs must be at least 1, not ${maxLeaseMs}`);
  checkNumber("stopTimeoutMs", stopTimeoutMs, { min: 0 });
  return {
    name,
    version,
    inbox,
    signal,
    stopTimeoutMs,
    onInvalid,
    onError,
    onOpen,
    onLost,
    // A string from the environment passes the check above.
    maxLeaseMs: Number(maxLeaseMs),
    slots: concurrency ?? defaults.slots,
    prefetch: prefetch ? "runs" : (prefetch ?? concurrency) === undefined ? "deliveries" : "none",
  };
}
