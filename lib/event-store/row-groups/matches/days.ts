import { DAY_MS } from "#core/time-units.ts";

import { intersect, overlaps } from "../../time-range.ts";
import { type ListedGroup, type Listing } from "../listing.ts";

/** The row groups of one or more consecutive days. No day is divided between two of these. */
export type Days = Listing;

/** Days are taken together up to this many events, so that their columns are still cached when they are read again. */
const EVENTS_TOGETHER = 262_144;

/** The number of a time's UTC day. */
export function dayNumberOf(millis: number): number {
  return Math.floor(millis / DAY_MS);
}

/**
 * Splits a listing at midnights, into pieces of at most {@link EVENTS_TOGETHER} events or of one day. If Friday has 300,000
 * events, and Thursday and Wednesday have 100,000 each, Friday is one piece and the other two days are the next.
 */
export function splitByDays(all: Listing): readonly Days[] {
  const result: Days[] = [];
  let before = all.before;
  let groups: ListedGroup[] = [];
  let events = 0;
  const finishPiece = (from: number): void => {
    const times = all.times.filter((time) => time >= from && time < before);
    const piece = { from, before };
    const staleRanges = all.staleRanges
      .filter((each) => overlaps(each, piece))
      .map((each) => intersect(each, piece));
    result.push({ ...piece, groups, times, staleRanges });
    before = from;
    groups = [];
    events = 0;
  };
  for (const [day, ofDay] of Map.groupBy(all.groups, ({ from }) => dayNumberOf(from))) {
    const added = ofDay.reduce((sum, group) => sum + group.events, 0);
    const endOfDay = (day + 1) * DAY_MS;
    if (events > 0 && events + added > EVENTS_TOGETHER) finishPiece(endOfDay);
    for (const group of ofDay) groups.push(group);
    events += added;
  }
  finishPiece(all.from);
  return result;
}
