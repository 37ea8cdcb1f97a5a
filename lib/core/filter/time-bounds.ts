import { type Filter, type TimeField, type TimeValue } from "./tree.ts";

/** A time range in microseconds since 1970. */
export interface TimeBounds {
  /** Inclusive start, or undefined if unbounded. */
  readonly from?: bigint;
  /** Exclusive end, or undefined if unbounded. */
  readonly before?: bigint;
}

/** Resolves a time value to microseconds since 1970. `now` is in milliseconds since 1970. */
export function microsOf(value: TimeValue, now: number): bigint {
  return value.kind === "time" ? value.micros : BigInt(now + value.plusMs) * 1_000n;
}

/** The condition that an event's `time` (or `receive_time`) is at or after a moment, or before it. */
export function timeIs(op: ">=" | "<", micros: bigint, name: TimeField["name"] = "time"): Filter {
  return { kind: "compare", field: { kind: "time", name }, op, value: { kind: "time", micros } };
}

/**
 * A range that contains the `time` (or `receive_time`) of every matching event. Unbounded if the filter does not
 * restrict it.
 */
export function timeBounds(filter: Filter, now: number, name: TimeField["name"] = "time"): TimeBounds {
  switch (filter.kind) {
    case "and":
      return filter.of
        .map((each) => timeBounds(each, now, name))
        .reduce((a, b) => range(latest(a.from, b.from), earliest(a.before, b.before)));
    case "or":
      return filter.of
        .map((each) => timeBounds(each, now, name))
        .reduce((a, b) =>
          range(
            a.from === undefined || b.from === undefined ? undefined : earliest(a.from, b.from),
            a.before === undefined || b.before === undefined ? undefined : latest(a.before, b.before),
          ),
        );
    case "compare": {
      if (filter.field.kind !== "time" || filter.field.name !== name) return {};
      const at = microsOf(filter.value as TimeValue, now);
      switch (filter.op) {
        case "=":
          return { from: at, before: at + 1n };
        case "<":
          return { before: at };
        case "<=":
          return { before: at + 1n };
        case ">":
          return { from: at + 1n };
        case ">=":
          return { from: at };
      }
    }
    // falls through
    case "not":
    case "visible":
    case "erased":
    case "glob":
    case "numeric":
    case "present":
    case "text":
      return {};
  }
}

function range(from: bigint | undefined, before: bigint | undefined): TimeBounds {
  return { ...(from !== undefined && { from }), ...(before !== undefined && { before }) };
}

function latest(a: bigint | undefined, b: bigint | undefined): bigint | undefined {
  return a === undefined || (b !== undefined && b > a) ? b : a;
}

function earliest(a: bigint | undefined, b: bigint | undefined): bigint | undefined {
  return a === undefined || (b !== undefined && b < a) ? b : a;
}
