import { timestampMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { context } from "@opentelemetry/api";
import { checkKeys } from "../check-keys.ts";
import { type PlainEvent, toParsedEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { type DeliveryService } from "../gen/weir/v1/delivery_pb.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { requireFit } from "../schemas/data.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { type BatchCalls, createBatcher } from "./batcher.ts";
import { consume, CONSUME_KEYS, type ConsumeOptions } from "./consume.ts";
import { isDeliveryOutcome } from "./errors.ts";
import { type ConsumedDelivery, type DeliveryCall, runAttempt, withSchemas } from "./handler.ts";
import { trackHandler } from "./running-handlers.ts";
import { traceBatch } from "./tracing.ts";

const MAX_SIZE = 10_000;
const MAX_WAIT_MS = 3_600_000;
const SPLIT_LOG_MS = 60_000;

/**
 * Processes one or more events. `deliveries[i]` belongs to `events[i]`. Returning acknowledges them all. If it throws, it is
 * called again with each half, so it must be atomic or idempotent. An error, even a `RejectDelivery`, applies to an event only
 * if that event was alone in the call.
 */
export type ConsumeBatchHandler<Data = unknown, Events = unknown> = (
  events: TypedEvent<Events, PlainEvent<Data>>[],
  deliveries: ConsumedDelivery[],
) => unknown;

/** Options of `consumeBatch`. */
export interface ConsumeBatchOptions extends ConsumeOptions {
  /** The most events in a batch, up to 10,000. Default 100. A batch is also full once it has about 16 MiB of payload. */
  readonly maxSize?: number | undefined;
  /** The longest that a batch waits for more events, in milliseconds, up to an hour. Default 1,000. */
  readonly maxWaitMs?: number | undefined;
  /** How many batches are handled at once. Default 1. */
  readonly concurrency?: number | undefined;
  /** Fetches the next batch while a quick handler runs, and lets a batch have several events of an ordered key. Default true. */
  readonly prefetch?: boolean | undefined;
}

/** Implements `consumeBatch`, as `consume` with a batcher. */
export async function consumeBatch<Data>(
  service: Client<typeof DeliveryService>,
  name: string,
  handler: ConsumeBatchHandler<Data>,
  options: ConsumeBatchOptions = {},
  schemaOptions: SchemaOptions,
  hasFreshTokens: boolean,
): Promise<void> {
  checkKeys(options, ["maxSize", "maxWaitMs", ...CONSUME_KEYS]);
  const { maxSize = 100, maxWaitMs = 1_000, concurrency = 1, prefetch = true, ...rest } = options;
  if (typeof handler !== "function") throw new TypeError("handler must be a function");
  if (!Number.isInteger(maxSize) || maxSize < 1 || maxSize > MAX_SIZE)
    throw new RangeError(`maxSize must be an integer from 1 to ${MAX_SIZE}, not ${quote(maxSize)}`);
  if (!Number.isFinite(maxWaitMs) || maxWaitMs < 0 || maxWaitMs > MAX_WAIT_MS)
    throw new RangeError(`maxWaitMs must be a number from 0 to ${MAX_WAIT_MS}, not ${quote(maxWaitMs)}`);

  const handle: typeof handler = async (events, deliveries) => {
    const returned = await handler(events, deliveries);
    // A handler of single events that is mapped over the batch returns its outcomes in an array.
    return Array.isArray(returned) ? returned.find(isDeliveryOutcome) : returned;
  };
  const handleOne = withSchemas<Data>((event, delivery) => handle([event], [delivery]), schemaOptions);
  const batcher = createBatcher(bindBatchHandler(name, handle, schemaOptions), maxSize, maxWaitMs);
  const observed: typeof service = {
    ...service,
    async pullDeliveries(...args) {
      const response = await service.pullDeliveries(...args);
      // Weir 0.6 sets none of these fields.
      batcher.isMoreDue = response.acceptsAcks
        ? response.moreDue || response.rateLimited
        : response.deliveries.length > 0;
      batcher.canRelease = response.acceptsAcks;
      return response;
    },
  };
  await consume(observed, name, handleOne, { ...rest, concurrency, prefetch }, hasFreshTokens, batcher);
}

function bindBatchHandler<Data>(
  name: string,
  handler: ConsumeBatchHandler<Data>,
  options: SchemaOptions,
): BatchCalls {
  type Inspected = ReturnType<BatchCalls["inspect"]> & { unusedEvent: PlainEvent<Data> | undefined };
  const outer = context.active();
  const inspected = new WeakMap<DeliveryCall, Inspected>();
  let loggedAt = -Infinity;

  function inspect(call: DeliveryCall): Inspected {
    let found = inspected.get(call);
    if (found !== undefined) return found;
    const { message } = call.delivery;
    const acceptedAt = message.receiveTime === undefined ? Infinity : timestampMs(message.receiveTime);
    const unusedEvent = tryParse<Data>(message, options);
    found = {
      unusedEvent,
      fitsSchema: unusedEvent !== undefined,
      bytes: Number(message.dataSize),
      acceptedAt,
    };
    inspected.set(call, found);
    return found;
  }

  /** Each call gets events of its own, because a handler may have changed them before it failed. */
  function takeEvent(call: DeliveryCall): PlainEvent<Data> {
    const found = inspect(call);
    const event = found.unusedEvent ?? requireFit(toParsedEvent<Data>(call.delivery.message, options));
    found.unusedEvent = undefined;
    return event;
  }

  return {
    inspect,
    combine(calls) {
      const attempt = traceBatch(
        outer,
        calls.map(({ pulled }) => pulled),
      );
      const deliveries = calls.map(({ delivery }) => delivery);
      return {
        run: () =>
          runAttempt(attempt, () => {
            const events = calls.map(takeEvent);
            return trackHandler(events, () => handler(events, deliveries));
          }),
        giveUp(error) {
          attempt.end({ error });
          for (const call of calls) call.report(error);
        },
        // No delivery has failed yet, so this is not for `onError`. But an error that only large batches cause must be seen.
        report(error) {
          if (isDeliveryOutcome(error) || performance.now() - loggedAt < SPLIT_LOG_MS) return;
          loggedAt = performance.now();
          // oxlint-disable-next-line no-console -- It is the only log that every runtime has.
          console.warn("Weir: a batch of %d events from %s failed, and is split.", calls.length, name, error);
        },
      };
    },
  };
}

function tryParse<Data>(message: Event, options: SchemaOptions): PlainEvent<Data> | undefined {
  try {
    return requireFit(toParsedEvent<Data>(message, options));
  } catch {
    // The delivery then gets a call of its own, which fails with the same error.
    return undefined;
  }
}

function quote(value: unknown): string {
  return typeof value === "string" ? JSON.stringify(value) : String(value);
}
