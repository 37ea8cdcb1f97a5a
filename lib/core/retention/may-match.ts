import { mayMatchKnown } from "../filter/partly-known.ts";
import { type Filter } from "../filter/tree.ts";

/** Events of which only the source pattern and the possible types are known. */
export interface EventsOfPattern {
  readonly pattern: string;
  readonly types: readonly string[] | "any";
}

/** Whether a filter can match one of the events. If this returns false, none matches. If it returns true, one may. */
export function mayMatchEvents(filter: Filter | undefined, { pattern, types }: EventsOfPattern): boolean {
  const isPrefix = pattern.endsWith("*");
  const source = { text: isPrefix ? pattern.slice(0, -1) : pattern, isPrefix };
  const candidates = types === "any" ? [undefined] : types.map((text) => ({ text, isPrefix: false }));
  // No time is known, so it does not matter what `now` stands for.
  return candidates.some((type) => mayMatchKnown(filter, { source, type }, 0));
}
