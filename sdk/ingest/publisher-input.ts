import { create } from "@bufbuild/protobuf";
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

/** Like `fromNewEvent`, with the key that the event's id calls for. */
export function fromPublishedEvent(event: NewEvent, options: SchemaOptions): CloudEvent {
  return fromNewEvent(withDerivedKey(event), options);
}

/** Returns the message to send for a plain event or a message. If the event is invalid, returns the error instead. */
export function toMessage(event: CloudEvent | NewEvent, options: SchemaOptions): CloudEvent | PublishError {
  const isMessage = (event as CloudEvent | undefined)?.attributes !== undefined;
  try {
    if (!isMessage) return fromPublishedEvent(event as NewEvent, options);
    const dataError = dataErrorOf(event as CloudEvent, options);
    if (dataError !== undefined) throw new SchemaMismatch(dataError);
    return normalizeRequest(CloudEventSchema, event as CloudEvent, "event");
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
