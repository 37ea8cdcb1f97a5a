import { context } from "@opentelemetry/api";
import { type PlainEvent, toPlainEvent, typeUrlOf } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { type PulledDelivery } from "../gen/weir/v1/delivery_pb.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { parseData, requireFit } from "../schemas/data.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { isDeliveryOutcome } from "./errors.ts";
import { trackHandler } from "./running-handlers.ts";
import { type AttemptTrace, traceAttempt } from "./tracing.ts";

/** The delivery that a handler is working on. */
export interface ConsumedDelivery {
  /** "subscriptions/{id}/deliveries/{id}". It is the same for every attempt. */
  readonly name: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The event as a message. `dataOf(message.cloudEvent)` returns the exact payload bytes. */
  readonly message: Event;
  /** Aborted when the lease ends, and at `maxLeaseMs` or `stopTimeoutMs`. Another consumer may then receive the event. */
  readonly signal: AbortSignal;
}

/**
 * Processes one event. Returning acknowledges it. Throwing records a failed attempt, which Weir retries on the subscription's
 * schedule, unless the error is a `RejectDelivery`, a `RetryDelivery` or a `PostponeDelivery`.
 * Returning one of those three is the same as throwing it.
 */
export type ConsumeHandler<Data = unknown, Events = unknown> = (
  event: TypedEvent<Events, PlainEvent<Data>>,
  delivery: ConsumedDelivery,
) => unknown;

/** Gives a handler parsed data. An event that does not fit its schema fails the attempt, without reaching the handler. */
export function withSchemas<Data>(
  handler: ConsumeHandler<Data>,
  options: SchemaOptions,
): ConsumeHandler<Data> {
  // Wrapping anything but a function would hide it from the checks of `consume`.
  if (options.schemas === undefined || typeof handler !== "function") return handler;
  return (event, delivery) => {
    const parsed = requireFit(parseData(event, options, typeUrlOf(delivery.message.cloudEvent!)));
    return trackHandler([parsed], () => handler(parsed, delivery));
  };
}

/** The application's code for one delivery or a batch, bound to its trace context. */
export interface HandlerCall {
  /** Runs the handler in the attempt's span. */
  run(): Promise<unknown>;
  /** Ends the attempt's span with an error and reports it, for a handler that is abandoned or cannot begin. */
  giveUp(error: Error): void;
  /** Passes a delivery's error to `onError`, or logs a batch's. It never throws. */
  report(error: unknown): void;
}

/** The call for one delivery. */
export interface DeliveryCall extends HandlerCall {
  readonly pulled: PulledDelivery;
  readonly delivery: ConsumedDelivery;
}

/** Returns a function that prepares a handler's call. An event without a trace gets the context that is active now. */
export function bindHandler<Data>(
  handler: ConsumeHandler<Data>,
  onError: (error: unknown, delivery: ConsumedDelivery) => unknown = logError,
): (pulled: PulledDelivery, signal: AbortSignal) => DeliveryCall {
  const outer = context.active();
  return (pulled, signal) => {
    const delivery = { name: pulled.name, attempt: pulled.attempt, message: pulled.event!, signal };
    const attempt = traceAttempt(outer, pulled);
    function report(error: unknown): void {
      attempt
        .within(async () => await onError(error, delivery))
        .catch((thrown: unknown) =>
          logError(new AggregateError([error, thrown], "The handler failed, and so did onError."), delivery),
        );
    }
    return {
      pulled,
      delivery,
      run: () =>
        runAttempt(attempt, () => {
          const event = toPlainEvent<Data>(delivery.message);
          return trackHandler([event], () => handler(event, delivery));
        }),
      giveUp(error) {
        attempt.start();
        attempt.end({ error });
        report(error);
      },
      report,
    };
  };
}

/** Runs a handler in the attempt's span. Rejects with what it throws, or with an outcome that it returns. */
export async function runAttempt(attempt: AttemptTrace, handle: () => Promise<unknown>): Promise<void> {
  attempt.start();
  try {
    const returned = await attempt.within(handle);
    if (isDeliveryOutcome(returned)) throw returned;
  } catch (error) {
    attempt.end({ error });
    throw error;
  }
  attempt.end();
}

function logError(error: unknown, { name, attempt }: ConsumedDelivery): void {
  // oxlint-disable-next-line no-console -- It is the only log that every runtime has.
  console.error("Weir: attempt %d of %s failed.", attempt, name, error);
}
