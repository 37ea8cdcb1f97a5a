import { joinFilters } from "../filter/conjuncts.ts";
import { timeIs } from "../filter/time-bounds.ts";
import { type Filter } from "../filter/tree.ts";
import { type TimeSpan } from "../store/periods.ts";
import { expiryOf, type LongReason, type RetentionLayout } from "./expiry.ts";
import { covers, filterOfPattern, overlaps } from "./sources.ts";

/** A time in which the sources of a listed pattern have the long retention. The first starts at -Infinity, and the last ends at Infinity. */
export interface Exception extends TimeSpan {
  readonly pattern: string;
  readonly reason: Exclude<LongReason, "not listed">;
  /** The narrower patterns that do have the short retention in this time. */
  readonly unless: readonly string[];
}

/** How many stored events of a listed pattern have the long retention for one reason. */
export interface KeptLonger extends Pick<Exception, "pattern" | "reason"> {
  readonly count: number;
  /** If false, there may be more. */
  readonly isExact: boolean;
}

/** Lists the exceptions to a rule's short retention, by pattern and then oldest first. */
export function listExceptions(layout: RetentionLayout): readonly Exception[] {
  return (layout.rule.short?.sources ?? []).flatMap((pattern) => exceptionsOf(layout, pattern));
}

function exceptionsOf(layout: RetentionLayout, pattern: string): Exception[] {
  const parts = layout.parts.filter((part) => overlaps(part.pattern, pattern));
  const narrower = new Set(parts.map((part) => part.pattern).filter((each) => !covers(each, pattern)));
  // Between two of these times, every event of a source has the same kind of expiry.
  const edges = [...new Set(parts.flatMap(({ from, before }) => [from, before]))].toSorted((a, b) => a - b);
  const exceptions: Exception[] = [];
  for (const [index, from] of [-Infinity, ...edges].entries()) {
    const before = edges[index] ?? Infinity;
    const sample = Number.isFinite(from) ? from : (edges[0] ?? 0) - 1;
    const expiry = expiryOf(layout, pattern, sample);
    if (expiry.retention === "short" || expiry.reason === "not listed") continue;
    const unless = [...narrower].filter((each) => expiryOf(layout, each, sample).retention === "short");
    const next = { pattern, reason: expiry.reason, unless, from, before };
    const last = exceptions.at(-1);
    if (last !== undefined && continues(last, next)) exceptions[exceptions.length - 1] = { ...last, before };
    else exceptions.push(next);
  }
  return exceptions;
}

function continues(last: Exception, next: Exception): boolean {
  return (
    last.before === next.from && last.reason === next.reason && last.unless.join() === next.unless.join()
  );
}

/** The filter for the events of an exception. */
export function filterOfException({ pattern, unless, from, before }: Exception): Filter {
  const conditions = [filterOfPattern(pattern)];
  for (const each of unless) conditions.push({ kind: "not", of: filterOfPattern(each) });
  if (Number.isFinite(from)) conditions.push(timeIs(">=", BigInt(from) * 1_000n));
  if (Number.isFinite(before)) conditions.push(timeIs("<", BigInt(before) * 1_000n));
  return joinFilters("and", conditions)!;
}
