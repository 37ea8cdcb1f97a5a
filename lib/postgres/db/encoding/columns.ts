import { type OffsetRange } from "#core/store/log.ts";
import { DAY_SECONDS, HOUR_SECONDS } from "#core/time-units.ts";

import { bigint, customType } from "../drizzle.ts";
import { encodeTimestamptz } from "./binary-format.ts";

/** A `bigint` column, read as a JavaScript bigint. Without a name, the column is named after its property. */
export function int8(name = "") {
  return bigint(name, { mode: "bigint" });
}

/** A `bytea` column. */
export const bytea = customType<{ data: Uint8Array }>({ dataType: () => "bytea" });

/**
 * A `timestamptz` column, as microseconds since 1970. A `Date` would drop the microseconds that cursors depend on.
 * A value outside PostgreSQL's range is written as infinity, and infinity is read as ±{@link INFINITE_MICROS}.
 */
export const timestampMicros = customType<{ data: bigint; driverData: Buffer | string }>({
  dataType: () => "timestamp with time zone",
  toDriver: encodeTimestamptz,
  fromDriver: (text) => parseMicros(String(text)),
});

/** Stands for PostgreSQL's `infinity`: later than any finite timestamp. */
export const INFINITE_MICROS = 2n ** 64n;

/** PostgreSQL's output with `DateStyle = ISO`, which every pooled connection sets. */
const ISO_TIMESTAMP =
  /^(\d{4,})-(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d)(?:\.(\d{1,6}))?([+-])(\d+)(?::(\d\d))?(?::(\d\d))?( BC)?$/;

const SECONDS_PER_400_YEARS = 146_097 * DAY_SECONDS;

function parseMicros(text: string): bigint {
  if (text === "infinity") return INFINITE_MICROS;
  if (text === "-infinity") return -INFINITE_MICROS;
  const match = ISO_TIMESTAMP.exec(text);
  if (match === null) throw new Error(`PostgreSQL returned a timestamp that is not in ISO format: ${text}`);
  const field = (group: number): number => Number(match[group] ?? 0);
  const year = match[12] === undefined ? field(1) : 1 - field(1);
  // Date.UTC does not cover all of PostgreSQL's years, but the calendar repeats every 400.
  const cycles = Math.floor((year - 2000) / 400);
  const local = Date.UTC(year - cycles * 400, field(2) - 1, field(3), field(4), field(5), field(6)) / 1_000;
  const offset = (match[8] === "-" ? -1 : 1) * (field(9) * HOUR_SECONDS + field(10) * 60 + field(11));
  const seconds = local + cycles * SECONDS_PER_400_YEARS - offset;
  return BigInt(seconds) * 1_000_000n + BigInt((match[7] ?? "").padEnd(6, "0"));
}

/** SQL: a timestamp as microseconds since 1970. */
export function microsSql(timestamp: string): string {
  return `(extract(epoch from ${timestamp}) * 1000000)::int8`;
}

/** SQL: a timestamp as whole milliseconds since 1970, rounded down, which is read as a number. */
export function millisSql(timestamp: string): string {
  return `floor(extract(epoch from ${timestamp}) * 1000)::float8`;
}

/** Converts a row with two bigint columns, `from` and `to`. */
export function toOffsetRange({ from, to }: Readonly<Record<"from" | "to", string>>): OffsetRange {
  return { from: BigInt(from), to: BigInt(to) };
}
