import { isCoreAttribute } from "#core/cloudevents/attributes.ts";
import { DERIVED_KEY, IDEMPOTENCY_KEY_EXTENSION, isKeyOfAnotherEvent } from "#core/idempotency-key.ts";
import { statedAttributesOf } from "#core/store/conflict.ts";
import { type CloudEvent } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { attributeOf } from "#sdk/cloudevents/read-message.ts";

/**
 * Returns the event without its idempotency key if that was derived for another event, as in an export whose ids were edited.
 * With that key, Weir would not store it.
 */
export function withoutForeignKey(event: CloudEvent): CloudEvent {
  const key = attributeOf(event, IDEMPOTENCY_KEY_EXTENSION) ?? "";
  if (!isKeyOfAnotherEvent(key, event.type, attributeOf(event, "subject"), event.id)) return event;
  const attributes = { ...event.attributes };
  delete attributes[IDEMPOTENCY_KEY_EXTENSION];
  return { ...event, attributes };
}

/** The further attributes that Weir compares if an event's key is derived, as one text. Undefined for any other event. */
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
