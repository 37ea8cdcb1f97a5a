import { base64Encode } from "@bufbuild/protobuf/wire";
import { timestampFrom } from "../../lib/core/encoding/timestamp.ts";
import { type CloudEvent } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";

// Reads Protobuf messages. It is apart from the code that builds events, so that a page that only reads loads no validation.

/**
 * Returns the payload bytes exactly as the producer sent them, or undefined if the event has no payload (which differs
 * from an empty payload). For a protobuf payload (proto_data), returns the bytes of the packed message.
 *
 * @example
 * ```ts
 * const { event } = await weir.search.getEvent({ name });
 * const order: unknown = JSON.parse(new TextDecoder().decode(dataOf(event?.cloudEvent)));
 * ```
 */
export function dataOf(event: CloudEvent | undefined): Uint8Array | undefined {
  switch (event?.data.case) {
    case "binaryData":
      return event.data.value;
    case "textData":
      return new TextEncoder().encode(event.data.value);
    case "protoData":
      return event.data.value.value;
    default:
      return undefined;
  }
}

/**
 * Returns the CloudEvents string form of subject, time (RFC 3339, UTC), datacontenttype, dataschema or an extension, or
 * undefined if the event does not have that attribute.
 *
 * @example
 * ```ts
 * attributeOf(event, "subject"); // "order-17"
 * ```
 */
export function attributeOf(event: CloudEvent | undefined, name: string): string | undefined {
  if (event === undefined || !Object.hasOwn(event.attributes, name)) return undefined;
  const attr = event.attributes[name]?.attr;
  if (attr?.case === undefined) return undefined;
  switch (attr.case) {
    case "ceTimestamp":
      return timestampFrom(Number(attr.value.seconds), attr.value.nanos).text;
    case "ceBytes":
      return base64Encode(attr.value);
    default:
      return String(attr.value);
  }
}

/**
 * Whether every string in a message, at any depth, can be encoded as UTF-8. Encoding silently replaces a lone surrogate
 * with U+FFFD, which could turn two different ids into the same one.
 */
export function isWellFormed(value: unknown): boolean {
  if (typeof value === "string") return value.isWellFormed();
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return true;
  // Array indexes in the loop below would make V8 deoptimize it for every object.
  if (Array.isArray(value)) return value.every(isWellFormed);
  // This runs for every event, so avoid allocating an array of entries.
  for (const name in value) {
    if (!name.isWellFormed() || !isWellFormed((value as Record<string, unknown>)[name])) return false;
  }
  return true;
}
