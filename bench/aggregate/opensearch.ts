import { isDeepStrictEqual } from "node:util";

import { planAggregation } from "#core/aggregate/query.ts";
import { describeGroup, type GroupTotals } from "#core/aggregate/result.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { type EventSearch } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { sortedGroups } from "#core/testing/aggregation.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";

import { END } from "../search/events.ts";
import { fillOpenSearch } from "../search/opensearch.ts";
import { printRow } from "../support/report.ts";
import { type Question, SUMS } from "./questions.ts";

/** Writes the events of `db` to one OpenSearch node, and times the same sums once in both stores. */
export async function measureOpenSearch(db: Database, rows: number, days: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const postgres = createEventStore(db);
  const opensearch = await fillOpenSearch(stack, db, rows, days);
  const [all, ofDay, , ofSource] = SUMS as [Question, Question, Question, Question];
  // Java needs many calls to compile its hot paths.
  await timeSum(opensearch, ofSource);
  for (const question of [ofDay, all]) {
    await timeSum(postgres, question);
    const baseline = await timeSum(postgres, question);
    const measured = await timeSum(opensearch, question);
    if (!isDeepStrictEqual(measured.groups, baseline.groups))
      throw new Error(`The stores disagree on ${question.what}.`);
    const events = measured.groups.reduce((sum, { count }) => sum + count, 0);
    printRow({
      what: `${question.what} (${events.toLocaleString("en")} events)`,
      measured: `OpenSearch: ${Math.round(measured.ms)} ms`,
      baseline: `PostgreSQL: ${Math.round(baseline.ms)} ms`,
      ratio: `${Math.round(measured.ms / baseline.ms)} times as long`,
      target: "none",
      isMet: true,
    });
  }
}

async function timeSum(
  store: EventSearch,
  { request }: Question,
): Promise<{ readonly ms: number; readonly groups: readonly GroupTotals[] }> {
  const filter = parseFilter(request.filter);
  const plan = planAggregation(request);
  if (!filter.ok || !plan.ok) throw new Error("The question is invalid.");
  const query = { filter: filter.value, plan: plan.value, visibility: ALL_EVENTS, now: END };
  const began = performance.now();
  for await (const step of store.aggregate(query)) {
    if (!("aggregation" in step)) continue;
    const groups = sortedGroups(step.aggregation).map((group) => describeGroup(step.aggregation, group));
    return { ms: performance.now() - began, groups };
  }
  throw new Error("The aggregation gave no result.");
}
