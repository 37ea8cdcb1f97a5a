import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { parseEventName } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { type EventKey } from "#core/store/lookup.ts";
import { type GetEventJourneyRequest } from "#gen/weir/v1/search_pb.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { type JourneyTarget } from "./facts.ts";

/** @throws ConnectError listing every violation in the request. */
export function readTarget(
  { name, time, position }: Pick<GetEventJourneyRequest, "name" | "time" | "position">,
  tenant: string | undefined,
): JourneyTarget {
  const fields = createRequestFields();
  const key = readEventKey("name", name, time, fields);
  if (position !== undefined && tenant !== undefined)
    fields.check(
      "position",
      "A position cannot be used with a tenant token. Pass only the name and the time.",
    );
  else if (position !== undefined) {
    const { topic, partition, offset } = position;
    if (topic === "" || topic.includes("\0"))
      fields.check("position.topic", "The position must have a valid topic name.");
    if (partition < 0) fields.check("position.partition", "The partition cannot be negative.");
    if (offset < 0n) fields.check("position.offset", "The offset cannot be negative.");
  }
  fields.throwIfInvalid();
  return { ...key, position: position && toPosition(position) };
}

/** Reads the name of an event, which is in `field`, and the optional field `time`. */
export function readEventKey(
  field: string,
  name: string,
  time: Timestamp | undefined,
  fields: RequestFields,
): Required<EventKey> {
  const identity = fields.take(parseEventName(name), field);
  if (identity?.source.includes("\0") || identity?.id.includes("\0"))
    fields.add(field, "INVALID_NAME", "An event name cannot contain a NUL character.");
  return { ...identity!, time: fields.time("time", time) };
}

function toPosition({ topic, partition, offset }: LogPosition): LogPosition {
  return { topic, partition, offset };
}
