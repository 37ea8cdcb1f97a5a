import { timestampFromMs } from "@bufbuild/protobuf/wkt";

import { parseDuration } from "../../lib/frontend/duration.ts";
import { UsageError } from "./usage-error.ts";

const TIME = /^(\d{4}-\d{2}-\d{2}T\d{2}:\d{2}(?::\d{2})?)(?:\.(\d+))?(Z|[+-]\d{2}:\d{2})$/i;
const RELATIVE = /^now(?:([+-])(.+))?$/;

/** A protobuf timestamp. */
export interface Timestamp {
  /** Since the Unix epoch. */
  readonly seconds: bigint;
  readonly nanos: number;
}

/**
 * Parses an RFC 3339 time to the nanosecond, or a relative time such as "now-1h". Returns undefined for any other text, and throws a UsageError for a date
 * that does not exist. `Date` alone would read "10" as a day in 2001, June 31 as July 1 and a time without an offset as
 * local time, and would drop microseconds.
 */
export function parseTimestamp(text: string): Timestamp | undefined {
  const relative = RELATIVE.exec(text);
  if (relative !== null) {
    const [, sign, length = "0s"] = relative;
    const ms = parseDuration(length);
    return ms === undefined ? undefined : timestampFromMs(Date.now() + (sign === "-" ? -ms : ms));
  }
  const [, time, fraction = "", offset] = TIME.exec(text) ?? [];
  const millis = time === undefined ? Number.NaN : Date.parse(`${time}${offset!}`);
  if (Number.isNaN(millis)) return undefined;
  if (!new Date(`${time}Z`).toISOString().startsWith(time!.toUpperCase()))
    throw new UsageError(`${text} is not a valid date and time.`);
  return { seconds: BigInt(millis / 1_000), nanos: Number(fraction.slice(0, 9).padEnd(9, "0")) };
}

/** Like {@link parseTimestamp}, but returns milliseconds since the Unix epoch. */
export function parseTime(text: string): number | undefined {
  const timestamp = parseTimestamp(text);
  return timestamp && toDate(timestamp).getTime();
}

/** Converts a timestamp to a Date, dropping anything below a millisecond. */
export function toDate({ seconds, nanos }: Timestamp): Date {
  return new Date(Number(seconds) * 1_000 + Math.floor(nanos / 1_000_000));
}

/** Formats a timestamp with all its significant digits, and at least milliseconds. */
export function formatTimestamp({ seconds, nanos }: Timestamp): string {
  const second = new Date(Number(seconds) * 1_000).toISOString().slice(0, -".000Z".length);
  const digits = String(nanos).padStart(9, "0");
  return `${second}.${digits.replace(/(000){1,2}$/, "")}Z`;
}
