import { create } from "@bufbuild/protobuf";
import { IDEMPOTENCY_KEY_EXTENSION, isDerivedKey } from "../../lib/core/idempotency-key.ts";
import {
  type CloudEvent,
  CloudEvent_CloudEventAttributeValueSchema,
} from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { attributeOf } from "./read-message.ts";

// An event gets a derived key only together with a time that the SDK fills in, so Weir ignores the time of its repeats. A copy of
// a stored event has that key too, but its time is its sender's. Weir tells the two apart by the form of the time:
//
//   ce_timestamp   filled in, so a repeat with another time is a duplicate
//   ce_string      given, so a repeat with another time is a conflict

/** Whether an event's idempotency key was derived from its id. */
export function hasDerivedKey(event: CloudEvent): boolean {
  return isDerivedKey(attributeOf(event, IDEMPOTENCY_KEY_EXTENSION));
}

/** Returns a message whose time its sender gave, in the form that makes Weir compare that time even under a derived key. */
export function withGivenTime(event: CloudEvent): CloudEvent {
  if (!hasDerivedKey(event) || event.attributes["time"]?.attr.case !== "ceTimestamp") return event;
  const attr = { case: "ceString", value: attributeOf(event, "time")! } as const;
  const time = create(CloudEvent_CloudEventAttributeValueSchema, { attr });
  return { ...event, attributes: { ...event.attributes, time } };
}
