import { timeBounds } from "#core/filter/time-bounds.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { requiredTerms } from "./planner/required-terms.ts";

/** Suggests how to narrow a filter whose query timed out. Only mentions what the filter lacks. */
export function adviceFor({ filter, now }: SearchQuery): string {
  const advice: string[] = [];
  if (
    filter === undefined ||
    (timeBounds(filter, now).from ?? timeBounds(filter, now, "receive_time").from) === undefined
  )
    advice.push("add a time range, such as time >= now-1d");
  if (filter === undefined || requiredTerms(filter) === undefined) {
    advice.push(
      "add an indexed condition (= on type, source, subject, severity, ext.NAME or data.PATH, data.PATH > NUMBER, tags:VALUE, or a word)",
    );
  }
  if (advice.length === 0) advice.push("shorten the time range or add another condition");
  return `Narrow the filter: ${advice.join("; ")}.`;
}
