import { type RecordHeader } from "./cloudevents/kafka-binary.ts";
import { parseTimestamp } from "./encoding/timestamp.ts";
import { decodeUtf8 } from "./encoding/utf8.ts";

/** The record header that holds the time at which the event was accepted. */
export const ACCEPT_TIME = "weir-accept-time";
/** The record header that holds `AcceptedEvent.ageFrom`. */
export const AGE_FROM = "weir-age-from";

/**
 * Returns the accept time in milliseconds since 1970. If the header is missing or invalid, returns undefined, and
 * callers use the record's timestamp.
 */
export function acceptTimeOf(headers: readonly RecordHeader[]): number | undefined {
  return timeOf(headers, ACCEPT_TIME);
}

/** Like {@link acceptTimeOf}, for the start of the age. */
export function ageFromOf(headers: readonly RecordHeader[]): number | undefined {
  return timeOf(headers, AGE_FROM);
}

// Fixed limits, so that a worker with a wrong clock still believes the times that a server has given.
const YEAR_2000 = Date.UTC(2000, 0, 1);
const YEAR_2200 = Date.UTC(2200, 0, 1);

/**
 * Returns a record's time, or the time at which it was stored if the record's cannot be true. Another producer can omit
 * the timestamp, which Kafka shows as -1, or give it in seconds or microseconds. All times are in milliseconds since 1970.
 */
export function plausibleTime(recordTime: number, storeTime: number): number {
  return recordTime < YEAR_2000 || recordTime >= YEAR_2200 ? storeTime : recordTime;
}

function timeOf(headers: readonly RecordHeader[], header: string): number | undefined {
  const value = headers.find(([name]) => name === header)?.[1];
  const time = value && parseTimestamp(decodeUtf8(value) ?? "");
  return time ? time.seconds * 1_000 + Math.floor(time.nanos / 1_000_000) : undefined;
}

let lastFormatted = { millis: Number.NaN, text: "" };

/** Formats an accept time in RFC 3339. The events of a batch share a few milliseconds, so the last result is reused. */
export function formatAcceptTime(millis: number): string {
  if (millis !== lastFormatted.millis) lastFormatted = { millis, text: new Date(millis).toISOString() };
  return lastFormatted.text;
}
