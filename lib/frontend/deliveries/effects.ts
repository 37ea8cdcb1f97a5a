import { parseFilter } from "#core/filter/parse.ts";
import { isOwnEvent, namesOwnEvents } from "#core/own-events.ts";
import { type Event } from "#sdk/index.ts";

/** Whether an event that matches the filter `expect` counts as an effect. One of Weir's own counts only if the filter names them. */
export function countsAsEffect(event: Event, expect: string): boolean {
  if (!isOwnEvent(event)) return true;
  const parsed = parseFilter(expect);
  return parsed.ok && namesOwnEvents(parsed.value);
}
