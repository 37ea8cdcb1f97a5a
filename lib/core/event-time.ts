import { toMicros } from "./encoding/timestamp.ts";
import { type CloudEvent } from "./event.ts";

/**
 * The time that identifies and orders a stored event: its own, truncated to microseconds since 1970. An event without a
 * time uses its record's accept time, so a redelivery gets the same one and a retry does not.
 */
export function occurredAt(stored: {
  readonly event: Pick<CloudEvent, "time">;
  readonly acceptTime: number;
}): bigint {
  const { time } = stored.event;
  return time === undefined ? BigInt(stored.acceptTime) * 1_000n : toMicros(time);
}
