import { type Timestamp, toDate } from "../command/time.ts";

/** The end of a progress line, such as ", searched back to 2026-11-01T09:30:00.000Z"; "" if there is no scan. */
export function describeScan(searchedTo: Timestamp | undefined, isOldestFirst = false): string {
  if (searchedTo === undefined) return "";
  return `, searched ${isOldestFirst ? "up" : "back"} to ${toDate(searchedTo).toISOString()}`;
}
