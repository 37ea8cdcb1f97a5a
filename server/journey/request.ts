import { parseEventName } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { type Violation } from "#core/reason.ts";
import { type GetEventJourneyRequest } from "#gen/weir/v1/search_pb.ts";
import { throwIfInvalid } from "../rpc/errors.ts";
import { toMicros } from "../rpc/mappers.ts";
import { type JourneyTarget } from "./facts.ts";

/** @throws ConnectError listing every violation in the request. */
export function readTarget(
  { name, time, position }: Pick<GetEventJourneyRequest, "name" | "time" | "position">,
  tenant: string | undefined,
): JourneyTarget {
  const identity = parseEventName(name);
  const violations: Violation[] = identity.ok ? [] : [...identity.violations];
  const invalid = (field: string, description: string): void =>
    void violations.push({ field, reason: "INVALID_REQUEST", description });
  if (identity.ok && (identity.value.source.includes("\0") || identity.value.id.includes("\0")))
    violations.push({
      field: "name",
      reason: "INVALID_NAME",
      description: "An event name cannot contain a NUL character.",
    });
  const micros = time && toMicros(time);
  if (time !== undefined && micros === undefined)
    invalid("time", "The time must be in the years 0001 to 9999, with nanos from 0 to 999,999,999.");
  if (position !== undefined && tenant !== undefined)
    invalid("position", "A position cannot be used with a tenant token. Pass only the name and the time.");
  else if (position !== undefined) {
    const { topic, partition, offset } = position;
    if (topic === "" || topic.includes("\0"))
      invalid("position.topic", "The position must have a valid topic name.");
    if (partition < 0) invalid("position.partition", "The partition cannot be negative.");
    if (offset < 0n) invalid("position.offset", "The offset cannot be negative.");
  }
  throwIfInvalid(violations);
  if (!identity.ok) throw new Error("An invalid name should have been rejected.");
  return { ...identity.value, time: micros, position: position && toPosition(position) };
}

function toPosition({ topic, partition, offset }: LogPosition): LogPosition {
  return { topic, partition, offset };
}
