import { create } from "@bufbuild/protobuf";
import { type Timestamp, TimestampSchema } from "@bufbuild/protobuf/wkt";

import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { microsOf, timeBounds } from "#core/filter/time-bounds.ts";
import { type Comparison, type Filter } from "#core/filter/tree.ts";
import { rangedFilter, type View } from "./view.ts";

const MILLION = 1_000_000n;

/** A filter and a range of event times, as a recovery takes them. */
export interface Selection {
  readonly filter: string;
  readonly since: Timestamp;
  readonly until: Timestamp | undefined;
}

/**
 * Selects the events that a valid view showed at the time `now`. Relative times become absolute ones, so that a plan and
 * its recovery agree with the search. A recovery needs a start, so "all time" begins in 1970.
 */
export function selectionOf(view: View, now: number): Selection {
  const [own, ranged] = [parse(view.filter), parse(rangedFilter(view))];
  const { from = 0n, before } = ranged ? timeBounds(ranged, now) : {};
  return {
    filter: printFilter(own && at(now, own)),
    since: toTimestamp(from),
    until: before === undefined ? undefined : toTimestamp(before),
  };
}

/** The filter and time range of a valid view, with each relative time replaced by what it meant at the time `now`. */
export function filterAt(view: View, now: number): string {
  const ranged = parse(rangedFilter(view));
  return printFilter(ranged && at(now, ranged));
}

function parse(text: string): Filter | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error("The search is not valid. Correct it first.");
  return parsed.value;
}

function at(now: number, filter: Filter): Filter {
  switch (filter.kind) {
    case "and":
    case "or":
      return { ...filter, of: filter.of.map((each) => at(now, each)) };
    case "not":
      return { ...filter, of: at(now, filter.of) };
    case "compare":
      if (filter.value.kind !== "now") return filter;
      return { ...filter, value: { kind: "time", micros: microsOf(filter.value, now) } } as Comparison;
    case "visible":
    case "erased":
    case "glob":
    case "numeric":
    case "present":
    case "text":
      return filter;
  }
}

function toTimestamp(micros: bigint): Timestamp {
  const fraction = ((micros % MILLION) + MILLION) % MILLION;
  return create(TimestampSchema, { seconds: (micros - fraction) / MILLION, nanos: Number(fraction) * 1_000 });
}
