import { create } from "@bufbuild/protobuf";
import { hasDerivedKey, withGivenTime } from "../cloudevents/copied-key.ts";
import { dataErrorOf, fromNewEvent, type NewEvent, withDerivedKey } from "../cloudevents/plain-event.ts";
import { type CloudEvent, CloudEventSchema } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { normalizeRequest } from "../rpc/request.ts";
import { SchemaMismatch } from "../schemas/data.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { PublishError } from "./publish-error.ts";

// What real and test publishers accept.

/** The keys of `PublisherOptions`. */
export const PUBLISHER_KEYS: readonly string[] = [
  "batchEvents",
  "batchBytes",
  "lingerMs",
  "bufferEvents",
  "bufferBytes",
  "onFull",
  "timeoutMs",
  "onRefused",
  "signal",
];

/** The messages with a derived key whose time is already in the right form. Any other such message is a copy. */
const prepared = new WeakSet<CloudEvent>();

/** Notes that a message is a publisher's own, so that it is sent as it is if a caller publishes it again. */
export function markAsPrepared(message: CloudEvent): CloudEvent {
  if (hasDerivedKey(message)) prepared.add(message);
  return message;
}

/** Like `fromNewEvent`, with the key that the event's id calls for. */
export function fromPublishedEvent(event: NewEvent, options: SchemaOptions): CloudEvent {
  const message = fromNewEvent(withDerivedKey(event), options);
  return event.time === undefined ? markAsPrepared(message) : withGivenTime(message);
}

/** Returns the message to send for a plain event or a message. If the event is invalid, returns the error instead. */
export function toMessage(event: CloudEvent | NewEvent, options: SchemaOptions): CloudEvent | PublishError {
  const isMessage = (event as CloudEvent | undefined)?.attributes !== undefined;
  try {
    if (!isMessage) return fromPublishedEvent(event as NewEvent, options);
    const dataError = dataErrorOf(event as CloudEvent, options);
    if (dataError !== undefined) throw new SchemaMismatch(dataError);
    const message = normalizeRequest(CloudEventSchema, event as CloudEvent, "event");
    return prepared.has(event as CloudEvent) ? markAsPrepared(message) : withGivenTime(message);
  } catch (error) {
    return refusal(
      isMessage
        ? (event as CloudEvent)
        : create(CloudEventSchema, { id: event?.id ?? "", source: event?.source, type: event?.type }),
      error,
    );
  }
}

/** The PublishError for an event that cannot be sent. */
export function refusal(event: CloudEvent, error: unknown): PublishError {
  return error instanceof SchemaMismatch
    ? new PublishError(event, { reason: "SCHEMA_MISMATCH", outcome: "refused", text: error.message })
    : new PublishError(event, {
        reason: "INVALID_ATTRIBUTES",
        outcome: "refused",
        text: `it cannot be encoded: ${String(error)}`,
      });
}
