import { create } from "@bufbuild/protobuf";
import { type Timestamp, TimestampSchema } from "@bufbuild/protobuf/wkt";

import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { microsOf, timeBounds } from "#core/filter/time-bounds.ts";
import { type Comparison, type Filter, type TimeValue } from "#core/filter/tree.ts";
import { rangedFilter, type View } from "./view.ts";

const MILLION = 1_000_000n;

type RelativeTime = Extract<TimeValue, { kind: "now" }>;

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
  const toAbsolute = (time: RelativeTime): TimeValue => ({ kind: "time", micros: microsOf(time, now) });
  return {
    filter: printFilter(own && replaceRelativeTimes(own, toAbsolute)),
    since: toTimestamp(from),
    until: before === undefined ? undefined : toTimestamp(before),
  };
}

/**
 * The filter and time range of a valid view, with each relative time moved back to what it meant `elapsedMs` ago. The times
 * stay relative, because the browser's clock may differ from the server's.
 */
export function filterAsOf(view: View, elapsedMs: number): string {
  const ranged = parse(rangedFilter(view));
  // A filter's smallest unit is the second.
  const shiftMs = Math.ceil(elapsedMs / 1000) * 1000;
  const shift = ({ plusMs }: RelativeTime): TimeValue => ({ kind: "now", plusMs: plusMs - shiftMs });
  return printFilter(ranged && replaceRelativeTimes(ranged, shift));
}

function parse(text: string): Filter | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error("The search is not valid. Correct it first.");
  return parsed.value;
}

function replaceRelativeTimes(filter: Filter, replace: (time: RelativeTime) => TimeValue): Filter {
  switch (filter.kind) {
    case "and":
    case "or":
      return { ...filter, of: filter.of.map((each) => replaceRelativeTimes(each, replace)) };
    case "not":
      return { ...filter, of: replaceRelativeTimes(filter.of, replace) };
    case "compare":
      if (filter.value.kind !== "now") return filter;
      return { ...filter, value: replace(filter.value) } as Comparison;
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
