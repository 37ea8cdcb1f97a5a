import { type Aggregation } from "../aggregate/aggregation.ts";
import { type AggregateSummary, summarize, type Totals } from "../aggregate/result.ts";

const summaries = new WeakMap<Aggregation, AggregateSummary>();

/** Ends an aggregation without pauses. Unlike `summarize`, it can be called again. */
export function summaryOf(aggregation: Aggregation): AggregateSummary {
  return summaries.getOrInsertComputed(aggregation, () => {
    const steps = summarize(aggregation);
    let step = steps.next();
    while (!step.done) step = steps.next();
    return step.value;
  });
}

/** The groups of {@link summaryOf}. */
export function sortedGroups(aggregation: Aggregation): readonly number[] {
  return summaryOf(aggregation).groups;
}

/** The totals of {@link summaryOf}. */
export function totalsOfAll(aggregation: Aggregation): Totals {
  return summaryOf(aggregation).totals;
}
