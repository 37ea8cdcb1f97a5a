import { type Age } from "../store/age.ts";
import { covers } from "./sources.ts";

/** How long events are kept. It is plain data, which is stored as JSON. */
export interface RetentionRule {
  /** The retention period. Without one, events are kept forever. */
  readonly age?: Age | undefined;
  /** Frees the space of the events that are older than `age`, instead of setting them aside. */
  readonly drop: boolean;
  /** Keeps the events of some sources for less time. Their space is always freed. */
  readonly short?: ShortRetention | undefined;
}

/** A retention of days, for chosen sources. */
export interface ShortRetention {
  readonly days: number;
  /** Patterns as in `sources.ts`. There is at least one, they are sorted, and no two overlap. */
  readonly sources: readonly string[];
}

/** How many days after today have their tables, for each source pattern of the short retention. */
export const SHORT_DAYS_AHEAD = 2;
/** The limit on the day tables or short indices of all source patterns together. Each slows storing and searches. */
export const MAX_DAY_TABLES = 40;

/**
 * Returns the rule in force: what both the confirmed rule and this process's own settings allow. It can change between
 * two calls, so a task calls this each time it runs.
 */
export type ReadRetention = () => Promise<RetentionRule>;

/** The rule that removes nothing. */
export const KEEP_FOREVER: RetentionRule = { drop: false };

/** After how many days a rule's short retention removes the events of a source pattern. Undefined unless it covers them all. */
export function shortDaysOf({ short }: RetentionRule, pattern: string): number | undefined {
  return short?.sources.some((each) => covers(each, pattern)) ? short.days : undefined;
}

/** The days of a short retention as a period. */
export function shortAge(days: number): Age {
  return { months: 0, days };
}
