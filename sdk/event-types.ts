import { type JsonValue, type Message } from "@bufbuild/protobuf";
import { type Client } from "@connectrpc/connect";
import { EventTypeService } from "./gen/weir/v1/event_type_pb.ts";
import { messageToJson } from "./rpc/json.ts";
import { createService } from "./rpc/service.ts";
import { type ClientOptions, createTransport } from "./rpc/transport.ts";

export { EventTypeService };
export { formatEventTypeName } from "../lib/core/event-types/name.ts";
export { type CheckEventsResponse, type EventType, type InvalidEvent } from "./gen/weir/v1/event_type_pb.ts";
export { type WeirClientOptions } from "./rpc/transport.ts";

/** The catalogue of event types. `createWeirClient` has the same member, and loads it on first use. */
export interface WeirEventTypeClient {
  /** Lists and describes event types: listEventTypes, updateEventType, inferSchema, checkEvents and others. */
  readonly eventTypes: Client<typeof EventTypeService>;
}

/**
 * Creates a client for the catalogue of event types. The token needs the scope `events.read` to read it, and
 * `types.write` to change it.
 * Prefer `createWeirClient`, which includes this client.
 *
 * Throws a TypeError for an invalid option.
 */
export function createWeirEventTypeClient(options: ClientOptions): WeirEventTypeClient {
  return { eventTypes: createService(EventTypeService, createTransport(options), options) };
}

/**
 * Converts a message of EventTypeService to the JSON that the API uses, with default values included. Throws a TypeError
 * for any other message.
 */
export function toApiJson(message: Message): JsonValue {
  return messageToJson(message, [EventTypeService.file], "a message of EventTypeService");
}
