import { parseTimestamp, timestampFrom } from "../../lib/core/encoding/timestamp.ts";
import { checkReceived, type ReceivedEvent } from "../cloudevents/received-event.ts";

/** What makes an event the same as another, for `weir.mark_handled`. */
export interface EventIdentity {
  readonly source: string;
  readonly id: string;
  readonly time: string | null;
}

/** Throws a TypeError that names `caller` unless the value is an event with a trustworthy id, and with its time as text. */
export function identify(caller: string, event: ReceivedEvent): EventIdentity {
  checkReceived(caller, event);
  if ("hasUnsignedAttributes" in event)
    throw new TypeError(
      `${caller} cannot use a webhook in the format "binary", whose signature does not cover the event's id. ` +
        'Give the subscription another format, or mark the signed id: { source: "webhook", id: event.webhookId, extensions: {} }.',
    );
  return {
    source: event.source,
    id: event.id,
    time: event.time === undefined ? null : inUtc(caller, event.time),
  };
}

/** RFC 3339 allows larger offsets than PostgreSQL. */
function inUtc(caller: string, time: string): string {
  const parsed = typeof time === "string" ? parseTimestamp(time) : undefined;
  if (parsed === undefined)
    throw new TypeError(
      `${caller} needs the event's time as the RFC 3339 text that Weir sent. Do not convert it to a Date, which loses its microseconds.`,
    );
  return timestampFrom(parsed.seconds, parsed.nanos).text;
}
