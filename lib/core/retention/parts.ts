import { type Filter } from "../filter/tree.ts";
import { type TimeSpan } from "../store/periods.ts";
import { mayMatchEvents } from "./may-match.ts";
import { covers } from "./sources.ts";

/**
 * The events of some sources in one period of the store, which the short retention removes day by day. No two parts have
 * the same source and time, except that Weir 0.14 may have left a dropped part that overlaps a later one.
 * Times are in milliseconds since 1970.
 */
export interface ShortPart extends TimeSpan {
  /** Its sources, as in `sources.ts`. */
  readonly pattern: string;
  /** A dropped part has no events and takes none. It only records what was removed. */
  readonly isDropped: boolean;
  /** The end of the latest time that has expired, whether or not it had events. Undefined if none has. */
  readonly expiredBefore: number | undefined;
  /** The end of the latest expired time that had events. Undefined if no event was removed. */
  readonly removedBefore: number | undefined;
  /** The types of the removed events, or "any" if they are too many to list. */
  readonly removedTypes: readonly string[] | "any";
}

/** The parts that have or had the events with a source and a time. `source` can also be a pattern, for all of its sources. */
export function findParts(parts: readonly ShortPart[], source: string, time: number): readonly ShortPart[] {
  return parts.filter(
    ({ pattern, from, before }) => from <= time && time < before && covers(pattern, source),
  );
}

/** The part from which events with a source and a time may have been removed, if there is one. */
export function findRemoval(
  parts: readonly ShortPart[],
  source: string,
  time: number,
): ShortPart | undefined {
  return findParts(parts, source, time).find(({ removedBefore = -Infinity }) => time < removedBefore);
}

/** Whether a filter may match an event that was removed from a part. If this returns false, it matches none. */
export function mayMatchRemoved(
  filter: Filter | undefined,
  { pattern, removedTypes: types }: Pick<ShortPart, "pattern" | "removedTypes">,
): boolean {
  return mayMatchEvents(filter, { pattern, types });
}
