import type { NewEvent, PlainEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import type { Event } from "../gen/weir/v1/event_pb.ts";

/** The delivery that a handler is working on. */
export interface ConsumedDelivery {
  /** The resource name, "subscriptions/{id}/deliveries/{id}". It is the same for every attempt. */
  readonly name: string;
  /** The number of this attempt, starting at 1. */
  readonly attempt: number;
  /**
   * Whether the delivery fails permanently if this attempt fails. A delivery can also fail without any handler seeing
   * `true` here, for example when it expires.
   */
  readonly isLastAttempt: boolean;
  /** The event as a message. `dataOf(message.cloudEvent)` returns the exact payload bytes. */
  readonly message: Event;
  /**
   * This signal aborts when the lease ends, and at `maxLeaseMs` or `stopTimeoutMs`. Another consumer may then receive
   * the event. If the handler has read this signal and it has aborted, returning acknowledges nothing, since the
   * handler may have stopped early. With an inbox, it also aborts if the transaction is rolled back meanwhile.
   */
  readonly signal: AbortSignal;
}

/** A delivery in a batch. */
export interface BatchDelivery extends ConsumedDelivery {
  /**
   * Fails only this event, as throwing the error would in `consume`. The batch is not split. In an ordered
   * subscription, later events with the same key are not acknowledged, and are redelivered after the failed event. Call
   * `fail` before the handler returns.
   */
  readonly fail: (error: unknown) => void;
}

/** What the option `inbox` adds to each delivery. */
export interface Recorder<Events = unknown> {
  /**
   * Records an event in the handler's transaction, and returns the event's name. Weir publishes the event if and only
   * if the transaction commits. `causedBy` defaults to this delivery's event. If `record` rejects, for example because
   * the data does not match the client's schemas, the handler's call fails.
   */
  readonly record: (event: TypedEvent<Events, NewEvent>) => Promise<string>;
}

/** What the option `inbox` adds to each call. */
export interface InTransaction<Tx> {
  /**
   * The transaction in which the events are marked as handled. The SDK commits it. Queries on `tx` fail once the
   * handler's call has ended.
   */
  readonly tx: Tx;
}

/** The delivery that a handler of `consume` gets with the option `inbox`. */
export interface InboxDelivery<Tx, Events = unknown>
  extends ConsumedDelivery, Recorder<Events>, InTransaction<Tx> {}

/**
 * Processes one event. Returning acknowledges the delivery. Throwing records a failed attempt, which Weir retries on
 * the subscription's schedule, unless the error is a `RejectDelivery`, a `RetryDelivery` or a `PostponeDelivery`.
 *
 * Returning an `Error` is the same as throwing it. If the handler returns an array, the SDK waits for the promises in
 * the array. A rejection, an `Error` or a rejected result of `Promise.allSettled` in the array counts as thrown, and so
 * does `batchItemFailures` with entries.
 */
export type ConsumeHandler<Data = unknown, Events = unknown, Delivery = ConsumedDelivery> = (
  event: TypedEvent<Events, PlainEvent<Data>>,
  delivery: Delivery,
) => unknown;

/**
 * Maps event types to handlers. The handler under "*" receives all other types. An event without a handler fails its
 * attempt.
 */
export type ConsumeHandlers<
  Data = unknown,
  Events = unknown,
  Delivery = ConsumedDelivery,
> = unknown extends Events
  ? Readonly<Record<string, ConsumeHandler<Data, unknown, Delivery>>>
  : { readonly [Type in keyof Events]?: ConsumeHandler<Data, Pick<Events, Type>, Delivery> } & {
      readonly "*"?: ConsumeHandler<Data, unknown, Delivery>;
    };

/** {@link ConsumeHandlers} for the option `inbox`, such as `InboxHandlers<pg.PoolClient, typeof schemas>`. */
export type InboxHandlers<Tx, Events = unknown> = ConsumeHandlers<unknown, Events, InboxDelivery<Tx, Events>>;

/**
 * Processes one or more events. `deliveries[i]` belongs to `events[i]`. When the handler returns, every delivery is
 * acknowledged unless the handler has called `fail` on that delivery.
 *
 * If the handler throws, or returns a failure as described for {@link ConsumeHandler}, it is called again with each
 * half of the batch. The handler must therefore be atomic or idempotent. A thrown error, even a `RejectDelivery`,
 * applies to an event only when the batch contains no other event.
 */
export type ConsumeBatchHandler<Data = unknown, Events = unknown> = (
  events: TypedEvent<Events, PlainEvent<Data>>[],
  deliveries: BatchDelivery[],
) => unknown;

/**
 * Like {@link ConsumeBatchHandler}, with the option `inbox`. The handler receives only the events that have not been
 * handled before. The whole batch commits or rolls back together, so after a call of `fail`, the handler is called
 * again with the remaining events.
 */
export type InboxBatchHandler<Tx, Data = unknown, Events = unknown> = (
  events: TypedEvent<Events, PlainEvent<Data>>[],
  deliveries: (BatchDelivery & Recorder<Events>)[],
  transaction: InTransaction<Tx>,
) => unknown;

/** Any kind of handler, in the one form in which the consumer calls it. */
export interface Handler {
  /** Whether its deliveries have `fail`. */
  readonly takesBatches: boolean;
  /** Throws if there is no handler for the event. */
  check(event: PlainEvent): void;
  call(events: PlainEvent[], deliveries: ConsumedDelivery[], transaction?: InTransaction<unknown>): unknown;
}

/** Adapts the handler of `consumeBatch`. Throws a TypeError for anything but a function. */
export function toBatchHandler(handler: unknown): Handler {
  if (typeof handler !== "function")
    throw new TypeError("handler must be a function. Only consume takes one for each event type.");
  return { takesBatches: true, check() {}, call: (...args) => (handler as Handler["call"])(...args) };
}

/** Adapts the handler of `consume`, or its map of handlers. Throws a TypeError for anything else. */
export function toSingleHandler(handler: unknown): Handler {
  const handlers =
    typeof handler === "function" ? new Map([["*", handler as ConsumeHandler]]) : readMap(handler);
  function handlerOf({ type }: PlainEvent): ConsumeHandler {
    const found = handlers.get(type) ?? handlers.get("*");
    if (found !== undefined) return found;
    throw new TypeError(
      `There is no handler for the type ${JSON.stringify(type)}. Add one, add "*" for the other types, or narrow the subscription's filter.`,
    );
  }
  return {
    takesBatches: false,
    check: handlerOf,
    call: ([event], [delivery], transaction) =>
      handlerOf(event!)(event!, Object.assign(delivery!, transaction)),
  };
}

function readMap(handlers: unknown): ReadonlyMap<string, ConsumeHandler> {
  const entries =
    typeof handlers === "object" && !Array.isArray(handlers) ? Object.entries(handlers ?? {}) : [];
  if (entries.length === 0)
    throw new TypeError("handler must be a function, or an object with a function for each event type");
  for (const [type, handler] of entries) {
    if (typeof handler !== "function")
      throw new TypeError(`The handler for ${JSON.stringify(type)} must be a function`);
    if (type !== "*" && type.includes("*"))
      throw new TypeError(
        `Handlers are chosen by the exact type, so ${JSON.stringify(type)} would match nothing. Use "*" for the other types.`,
      );
  }
  // A handler that is written as a method can use `this`.
  return new Map(entries.map(([type, handler]) => [type, (handler as ConsumeHandler).bind(handlers)]));
}
