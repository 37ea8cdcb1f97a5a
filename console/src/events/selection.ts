import { create } from "@bufbuild/protobuf";
import { type Timestamp, TimestampSchema } from "@bufbuild/protobuf/wkt";

import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { and } from "#core/filter/text.ts";
import { microsOf, timeBounds } from "#core/filter/time-bounds.ts";
import { type Comparison, type Filter } from "#core/filter/tree.ts";
import { LIVE_FROM, rangedFilter, receivedBy, type View } from "./view.ts";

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
  const own = parse(and(view.filter, receivedBy(view.asOf)));
  const ranged = parse(rangedFilter(view));
  const { from = 0n, before } = ranged ? timeBounds(ranged, now) : {};
  return {
    filter: printFilter(own && withAbsoluteTimes(own, now)),
    since: toTimestamp(from),
    until: before === undefined ? undefined : toTimestamp(before),
  };
}

/**
 * The view that keeps showing what `view` showed at the time `now`. It has no relative times, and leaves out the events
 * that were received later. An invalid view is returned as it is, so that its error stays the same. So is one that
 * would then exceed the limits of a filter.
 */
export function viewAsOf(view: View, now: number): View {
  if (!parseFilter(rangedFilter(view)).ok) return view;
  const toAbsolute = (time: string): string => {
    if (!time.startsWith("now")) return time;
    const { from } = timeBounds(parse(`time >= ${time}`)!, now);
    return new Date(Number(from! / 1000n)).toISOString();
  };
  const own = parse(view.filter);
  const absolute = printFilter(own && withAbsoluteTimes(own, now));
  // The user's own spelling stays if it has no relative time.
  const filter = absolute === printFilter(own) ? view.filter : absolute;
  const fixed = {
    ...view,
    filter,
    asOf: Date.parse(view.asOf) <= now ? view.asOf : new Date(now).toISOString(),
    from: toAbsolute(view.isLive ? LIVE_FROM : view.from),
    to: view.isLive ? "" : toAbsolute(view.to),
    isLive: false,
  };
  return parseFilter(rangedFilter(fixed)).ok ? fixed : view;
}

function parse(text: string): Filter | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error("The search is not valid. Correct it first.");
  return parsed.value;
}

function withAbsoluteTimes(filter: Filter, now: number): Filter {
  switch (filter.kind) {
    case "and":
    case "or":
      return { ...filter, of: filter.of.map((each) => withAbsoluteTimes(each, now)) };
    case "not":
      return { ...filter, of: withAbsoluteTimes(filter.of, now) };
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
