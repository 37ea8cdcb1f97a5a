import { isCoreAttribute } from "#core/cloudevents/attributes.ts";
import { DERIVED_KEY, IDEMPOTENCY_KEY_EXTENSION, isKeyOfAnotherEvent } from "#core/idempotency-key.ts";
import { statedAttributesOf } from "#core/store/conflict.ts";
import { type CloudEvent } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { attributeOf } from "#sdk/cloudevents/read-message.ts";

/**
 * Returns the event without its idempotency key if that was derived for another event, as in an export whose ids were edited.
 * With that key, Weir would not store it.
 */
export function withoutKeyOfAnotherEvent(event: CloudEvent): CloudEvent {
  const key = attributeOf(event, IDEMPOTENCY_KEY_EXTENSION) ?? "";
  if (!isKeyOfAnotherEvent(key, event.type, attributeOf(event, "subject"), event.id)) return event;
  const attributes = { ...event.attributes };
  delete attributes[IDEMPOTENCY_KEY_EXTENSION];
  return { ...event, attributes };
}

/**
 * If two events have the same derived key, Weir also compares their ids, media types, schemas and extensions. Returns those
 * attributes as one text, or undefined if the event's key is not derived.
 */
export function comparedWithDerivedKey(event: CloudEvent): string | undefined {
  if (!DERIVED_KEY.test(attributeOf(event, IDEMPOTENCY_KEY_EXTENSION) ?? "")) return undefined;
  const names = Object.keys(event.attributes).filter((name) => !isCoreAttribute(name));
  return statedAttributesOf({
    id: event.id,
    datacontenttype: attributeOf(event, "datacontenttype"),
    dataschema: attributeOf(event, "dataschema"),
    extensions: new Map(names.map((name) => [name, attributeOf(event, name)!])),
  });
}
