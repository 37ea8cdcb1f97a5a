import { Aggregation } from "#core/aggregate/aggregation.ts";
import { isRestricted } from "#core/filter/restrict.ts";
import { type AggregateQuery, type AggregateStep } from "#core/store/search.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { scanInto } from "../../scan-aggregate.ts";
import { type TimeRange } from "../../time-range.ts";
import { type GroupSource } from "../listing.ts";
import { partsOfFilter, readMatches } from "../matches/matches.ts";
import { createRowAdder, partsOfPlan, timesOfPlan } from "./rows.ts";

/** An attempt fails if an erasure replaces a group at the wrong moment, and another is much quicker than a scan. */
const GROUP_ATTEMPTS = 2;
const ALL_TIME: TimeRange = { from: -Infinity, before: Infinity };

/**
 * Implements `EventSearch.aggregate` for either store.
 *
 * @param query has its visibility in its filter.
 * @param method "groups" reads the row groups as far as they can serve the query. "scan" reads every match.
 */
export async function* aggregate(
  source: GroupSource,
  query: AggregateQuery,
  method: "groups" | "scan",
  signal: AbortSignal | undefined,
): AsyncGenerator<AggregateStep> {
  for (let left = method === "groups" ? GROUP_ATTEMPTS : 0; left > 0; left -= 1) {
    const aggregation = yield* aggregateGroups(source, query, signal);
    if (aggregation !== undefined) return yield { aggregation };
  }
  const aggregation = new Aggregation(query.plan);
  yield* scanInto(aggregation, source.scan([ALL_TIME]), signal);
  yield { aggregation };
}

/**
 * Aggregates from the row groups, and scans only the events that they cannot answer for. Returns undefined if no group
 * could serve the query, or in the rare case that a group was replaced, as by an erasure, before all that was needed of it was cached.
 *
 * @param query has its visibility in its filter.
 */
export async function* aggregateGroups(
  source: GroupSource,
  { filter, now, plan }: AggregateQuery,
  signal?: AbortSignal,
): AsyncGenerator<AggregateStep, Aggregation | undefined> {
  const parts = partsOfPlan(plan);
  if (parts === undefined || partsOfFilter({ filter, now }) === undefined) return undefined;
  const aggregation = new Aggregation(plan);
  const addRows = createRowAdder(aggregation);
  // Where a group or a scan ends depends on everyone's events, so a restricted reader is not told how far it has come.
  const hidesProgress = isRestricted(filter);
  const progress = (): AggregateStep => ({ count: hidesProgress ? 0 : aggregation.count });

  async function* scan(ranges: readonly TimeRange[]): AsyncGenerator<AggregateStep> {
    for await (const step of scanInto(aggregation, source.scan(ranges), signal))
      yield hidesProgress ? progress() : step;
    yield progress();
  }

  const timesFor = (range: TimeRange) => timesOfPlan(aggregation, range);
  for await (const step of readMatches(source, { filter, now, parts, timesFor }, signal)) {
    if (step.kind === "lost") return undefined;
    if (step.kind === "scan") {
      for (const ranges of step.scans) yield* scan(ranges);
      continue;
    }
    const steps = Iterator.from(step.matches).flatMap(({ group, rows }) => addRows(group, rows));
    await forEachInTurns(steps, signal, () => undefined, { givesWay: true });
    yield progress();
  }
  return aggregation;
}
