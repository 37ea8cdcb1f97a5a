import { type Timestamp } from "../event.ts";
import { DAY_SECONDS } from "../time-units.ts";

/** 0001-01-01T00:00:00Z and 9999-12-31T23:59:59Z, the range of google.protobuf.Timestamp, in seconds since 1970. */
const FIRST_SECOND = -62_135_596_800;
const LAST_SECOND = 253_402_300_799;

const SHAPE = /^\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(?:\.\d+)?(?:[Zz]|[+-]\d\d:\d\d)$/;
/** Limits the regular expression's work. Far longer than any real timestamp. */
const MAX_TEXT = 4_096;

/**
 * Parses an RFC 3339 date-time, or returns undefined; use `readTimestamp` to get the reason. The text is preserved, but
 * `nanos` drops fractional digits after the ninth. The year must be 0001 to 9999, also in UTC. A leap second (":60") is
 * rejected because neither protobuf nor PostgreSQL can represent it.
 */
export function parseTimestamp(text: string): Timestamp | undefined {
  const read = parse(text);
  return typeof read === "string" ? undefined : read;
}

/** Like `parseTimestamp`, but returns a phrase that describes the error, such as "has an invalid day". */
export function readTimestamp(text: string): Timestamp | string {
  const read = parse(text);
  return typeof read === "string" ? PROBLEMS[read] : read;
}

/** Kept apart from the parser so that browser bundles that never show these messages can drop them. */
const PROBLEMS = {
  shape:
    'must be an RFC 3339 date and time with an offset, such as "2026-11-01T09:30:00Z" or "2026-11-01T10:30:00.5+01:00"',
  year: "must have a year from 0001 to 9999",
  month: "has an invalid month",
  day: "has an invalid day",
  leap: "is a leap second (:60), which cannot be stored; use :59 or the next second",
  time: "has an invalid time of day",
  offset: "has an invalid UTC offset",
  range: "must be within the years 0001 to 9999 in UTC",
} as const;

function parse(text: string): Timestamp | keyof typeof PROBLEMS {
  if (text.length > MAX_TEXT || !SHAPE.test(text)) return "shape";
  const isUtc = (text.charCodeAt(text.length - 1) | 0x20) === 0x7a;
  const offsetAt = text.length - (isUtc ? 1 : 6);
  const year = twoDigitsAt(text, 0) * 100 + twoDigitsAt(text, 2);
  const month = twoDigitsAt(text, 5);
  const day = twoDigitsAt(text, 8);
  const hour = twoDigitsAt(text, 11);
  const minute = twoDigitsAt(text, 14);
  const second = twoDigitsAt(text, 17);
  const offsetHour = isUtc ? 0 : twoDigitsAt(text, offsetAt + 1);
  const offsetMinute = isUtc ? 0 : twoDigitsAt(text, offsetAt + 4);
  if (year < 1) return "year";
  if (month < 1 || month > 12) return "month";
  if (day < 1 || day > daysOfMonth(year, month)) return "day";
  if (second === 60) return "leap";
  if (hour > 23 || minute > 59 || second > 59) return "time";
  if (offsetHour > 23 || offsetMinute > 59) return "offset";
  const offset = (text[offsetAt] === "-" ? -1 : 1) * (offsetHour * 3600 + offsetMinute * 60);
  const seconds = daysSince1970(year, month, day) * DAY_SECONDS + hour * 3600 + minute * 60 + second - offset;
  if (seconds < FIRST_SECOND || seconds > LAST_SECOND) return "range";
  return { text, seconds, nanos: nanosAt(text, 20, offsetAt) };
}

function twoDigitsAt(text: string, at: number): number {
  return (text.charCodeAt(at) - 48) * 10 + text.charCodeAt(at + 1) - 48;
}

function nanosAt(text: string, start: number, end: number): number {
  let nanos = 0;
  for (let at = start; at < start + 9; at += 1)
    nanos = nanos * 10 + (at < end ? text.charCodeAt(at) - 48 : 0);
  return nanos;
}

/** Whether the values form a valid google.protobuf.Timestamp: years 0001 to 9999, nanos 0 to 999,999,999. */
export function isTimestampInRange(seconds: number, nanos: number): boolean {
  return (
    Number.isInteger(seconds) &&
    seconds >= FIRST_SECOND &&
    seconds <= LAST_SECOND &&
    Number.isInteger(nanos) &&
    nanos >= 0 &&
    nanos <= 999_999_999
  );
}

/**
 * Builds a timestamp from seconds since 1970 and nanoseconds. Its text is UTC with 0, 3, 6 or 9 fractional digits, as
 * in protobuf's JSON mapping. Out-of-range input produces a text that `parseTimestamp` rejects.
 */
export function timestampFrom(seconds: number, nanos: number): Timestamp {
  if (!isTimestampInRange(seconds, nanos)) return { text: `${seconds} s ${nanos} ns`, seconds, nanos };
  const second = new Date(seconds * 1_000).toISOString().slice(0, -".000Z".length);
  return { text: `${second}${fractionText(nanos)}Z`, seconds, nanos };
}

/** Converts to microseconds since 1970, PostgreSQL's resolution, rounding down. */
export function toMicros(time: Timestamp): bigint {
  return BigInt(time.seconds) * 1_000_000n + BigInt(Math.floor(time.nanos / 1_000));
}

function fractionText(nanos: number): string {
  if (nanos === 0) return "";
  const digits = String(nanos).padStart(9, "0");
  if (nanos % 1_000_000 === 0) return `.${digits.slice(0, 3)}`;
  return nanos % 1_000 === 0 ? `.${digits.slice(0, 6)}` : `.${digits}`;
}

function daysOfMonth(year: number, month: number): number {
  const leap = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  if (month === 2) return leap ? 29 : 28;
  return month === 4 || month === 6 || month === 9 || month === 11 ? 30 : 31;
}

// Integer arithmetic for the proleptic Gregorian calendar, which is faster than creating a Date. Years start in March
// so that the leap day comes last. There are 719,468 days from 0000-03-01 to 1970-01-01.
function daysSince1970(year: number, month: number, day: number): number {
  const marchYear = month < 3 ? year - 1 : year;
  const leapDays = Math.floor(marchYear / 4) - Math.floor(marchYear / 100) + Math.floor(marchYear / 400);
  const daysBeforeMonth = Math.floor((153 * ((month + 9) % 12) + 2) / 5);
  return marchYear * 365 + leapDays + daysBeforeMonth + day - 1 - 719_468;
}

/** 0001-01-01 and 9999-12-31T23:59:59.999 in milliseconds: the range of google.protobuf.Timestamp, within PostgreSQL's. */
const [FIRST_MS, LAST_MS] = [-62_135_596_800_000, 253_402_300_799_999];

/**
 * Converts a record timestamp, which can be any 64-bit number of milliseconds, to microseconds clamped to the valid
 * range.
 */
export function toMicrosWithin(millis: number): bigint {
  return BigInt(clampMillis(millis)) * 1_000n;
}

/** Clamps milliseconds since 1970 to the years 0001 to 9999. */
export function clampMillis(millis: number): number {
  return Math.max(FIRST_MS, Math.min(LAST_MS, millis));
}

const [FIRST_MICROS, LAST_MICROS] = [-62_135_596_800_000_000n, 253_402_300_799_999_999n];

/** Clamps microseconds since 1970 to the years 0001 to 9999. */
export function clampMicros(micros: bigint): bigint {
  if (micros < FIRST_MICROS) return FIRST_MICROS;
  return micros > LAST_MICROS ? LAST_MICROS : micros;
}

/** Rounds a time or duration down to a multiple of `unit`, also for negative values. Both are in microseconds. */
export function floorMicros(micros: bigint, unit: bigint): bigint {
  return micros - (((micros % unit) + unit) % unit);
}
