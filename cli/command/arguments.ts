import { Argument, InvalidArgumentError, type Option } from "commander";

import { DURATION_ADVICE, parseDuration } from "../../lib/frontend/duration.ts";
import { parseTimestamp, type Timestamp } from "./time.ts";

// Arguments and option parsers that several commands use.

/** An optional filter expression. The handler receives a string, or undefined for all events. */
export function filterArgument(example: string): Argument {
  return new Argument(
    "[filter]",
    `one quoted filter, such as '${example}' (see docs/reference/filter.md; default: all events)`,
  );
}

/** Like `Number`, but blank text, as from a shell variable that is not set, is NaN and not 0. */
export function toNumber(text: string): number {
  return text.trim() === "" ? Number.NaN : Number(text);
}

/** Returns a parser for whole numbers from `min` to `max`. */
export function integer(min: number, max: number = Infinity): (text: string) => number {
  return (text) => {
    const value = toNumber(text);
    if (Number.isSafeInteger(value) && value >= min && value <= max) return value;
    const range = max === Infinity ? `of at least ${min}` : `from ${min} to ${max}`;
    throw new InvalidArgumentError(`Use a whole number ${range}.`);
  };
}

/** Parses a finite number above 0. */
export function positiveNumber(text: string): number {
  const value = Number(text);
  if (Number.isFinite(value) && value > 0) return value;
  throw new InvalidArgumentError("Use a number above 0.");
}

/** Parses a duration such as "30s" into milliseconds. */
export function duration(text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined) return ms;
  throw new InvalidArgumentError(DURATION_ADVICE);
}

const COLLECTING_PARSERS = new WeakSet<object>();

/** Returns the parser of an option that can be repeated. It collects the items that `parse` finds in each value. */
export function repeatedList<Item>(
  parse: (text: string) => readonly Item[],
): (text: string, previous?: readonly Item[]) => readonly Item[] {
  const collect = (text: string, previous: readonly Item[] = []): readonly Item[] => [
    ...previous,
    ...parse(text),
  ];
  COLLECTING_PARSERS.add(collect);
  return collect;
}

/** Collects the values of an option that can be repeated. */
export const repeated: (text: string, previous?: readonly string[]) => readonly string[] = repeatedList(
  (text) => [text],
);

/** Whether an option keeps all its values if it is given several times. */
export function collectsValues({ variadic, parseArg }: Option): boolean {
  return variadic || (parseArg !== undefined && COLLECTING_PARSERS.has(parseArg));
}

/** Parses an RFC 3339 time, or a relative one such as "now-1h". */
export function timestamp(text: string): Timestamp {
  const value = parseTimestamp(text);
  if (value !== undefined) return value;
  throw new InvalidArgumentError(
    "Use an RFC 3339 time, such as 2026-11-01T09:30:00Z, or a relative one, such as now-1h.",
  );
}
