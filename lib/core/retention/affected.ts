import { joinFilters } from "../filter/conjuncts.ts";
import { type Filter } from "../filter/tree.ts";
import { type EventSearch } from "../store/search.ts";
import { StoreTimeoutError } from "../store/store.ts";
import { ALL_EVENTS } from "../tenants/visibility.ts";
import { type Shortening } from "./consent.ts";
import { filterOfPattern } from "./sources.ts";

/** Limits for {@link countAffected}. */
export interface CountOptions {
  /** Counting stops at this number. */
  readonly limit: number;
  /** Counts only the events that also match this filter. */
  readonly among?: Filter | undefined;
  /** How long counting may take. */
  readonly budgetMs?: number;
  readonly signal?: AbortSignal | undefined;
}

const BUDGET_MS = 10_000;

/** Counts the stored events to which a shortening applies. If the count is not exact, there may be more. */
export async function countAffected(
  events: Pick<EventSearch, "count">,
  { pattern }: Pick<Shortening, "pattern">,
  { limit, among, budgetMs = BUDGET_MS, signal }: CountOptions,
): Promise<{ readonly count: number; readonly isExact: boolean }> {
  const filter = joinFilters("and", [
    ...(pattern === undefined ? [] : [filterOfPattern(pattern)]),
    ...(among === undefined ? [] : [among]),
  ]);
  const query = { filter, now: Date.now(), visibility: ALL_EVENTS, order: "time desc", limit } as const;
  try {
    const { value, bounds } = await events.count({ ...query, budgetMs }, signal);
    return { count: value, isExact: bounds === undefined && value < limit };
  } catch (error) {
    if (!(error instanceof StoreTimeoutError)) throw error;
    return { count: 0, isExact: false };
  }
}
