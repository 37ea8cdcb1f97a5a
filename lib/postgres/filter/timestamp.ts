import { clampMicros } from "#core/encoding/timestamp.ts";
import { type Operator } from "#core/filter/tree.ts";
import { type Parameters } from "../db/encoding/parameters.ts";

// A cast to timestamptz would disagree with core's `parseTimestamp`. It rounds the fraction, accepts a leap second, and
// rejects offsets of 16 hours or more.

const HOUR_AND_MINUTE = "([01][0-9]|2[0-3]):[0-5][0-9]";
const SHAPE = `^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt]${HOUR_AND_MINUTE}:[0-5][0-9]([.][0-9]+)?([Zz]|[+-]${HOUR_AND_MINUTE})$`;
const MAX_LENGTH = 4_096;

const FIRST = clampMicros(-(2n ** 63n));
const END = clampMicros(2n ** 63n) + 1n;

/** SQL: whether a text is a timestamp that compares so with `micros`. It is false or null for any other text. */
export function compareTimestamp(text: string, op: Operator, micros: bigint, { bind }: Parameters): string {
  const from = { "=": micros, "<": FIRST, "<=": FIRST, ">": micros + 1n, ">=": micros }[op];
  const before = { "=": micros + 1n, "<": micros, "<=": micros + 1n, ">": END, ">=": END }[op];
  // A time outside the years 0001 to 9999 in UTC is no timestamp.
  const bounds = [from, before].map((bound) =>
    bind(bound < FIRST ? FIRST : bound > END ? END : bound, "int8"),
  );
  return `${microsOf(text)} <@ int8range(${bounds.join(", ")})`;
}

/** SQL: the microseconds since 1970 of a text in RFC 3339, or null. */
function microsOf(text: string): string {
  const date = `left(${text}, 10)`;
  const local = `(${date}::date - date '1970-01-01')::int8 * 86400 + extract(epoch from substr(${text}, 12, 8)::time)::int8`;
  const offset = `case when right(${text}, 1) in ('Z', 'z') then 0 else extract(epoch from right(${text}, 6)::interval)::int8 end`;
  const fraction = `rpad(coalesce(substring(${text} from '[.]([0-9]{1,6})'), ''), 6, '0')::int8`;
  const hasShape = `length(${text}) <= ${MAX_LENGTH} and ${text} ~ '${SHAPE}'`;
  // CASE forces the evaluation order, so that no cast fails.
  return `case when ${hasShape} then case when pg_input_is_valid(${date}, 'date') then (${local} - ${offset}) * 1000000 + ${fraction} end end`;
}
