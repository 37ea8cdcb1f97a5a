import { formatMillis } from "#core/duration.ts";
import { joinFilters } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { expiryOf } from "#core/retention/expiry.ts";
import { describeRule, EXPECTATION_REMEDY } from "#core/retention/wording.ts";
import { type EventSearch } from "#core/store/search.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { selectionOf } from "#postgres/retention/cutoffs.ts";
import { type Expecting, findOutlasting, listExpecting } from "#postgres/retention/expectations.ts";
import { readRetentionLayout } from "#postgres/retention/short-parts.ts";
import { readOldestOverdueTimes } from "#postgres/subscriptions/overdue.ts";

import { findKeptSince, type RetentionSource } from "../retention/kept-since.ts";
import { type Report, type StatusFinding } from "../status/finding.ts";
import { formatTime } from "../status/problem.ts";

/** Well within the time limit of a status check. */
const BUDGET_MS = 1_000;

type Source = RetentionSource & { readonly store: Pick<EventSearch, "count"> };

/**
 * Finds the subscriptions whose deliveries can be overdue only because retention has removed the follow-up. Creating one is
 * refused, but a type can start to come from a source with the short retention later.
 */
export async function checkExpectedRetention(source: Source, signal: AbortSignal): Promise<Report> {
  const { database: db, store: events } = source;
  const expecting = await listExpecting(db, signal);
  if (expecting.length === 0) return { findings: [], summaries: [] };
  const layout = await readRetentionLayout(db, signal);
  const { rule } = layout;
  // Earlier events have the long retention, and are not in tables of their own, so searching them would be slow.
  const parts = layout.parts.filter(
    ({ pattern, from }) => expiryOf(layout, pattern, from).retention === "short",
  );
  const storedSince = Math.min(...parts.map(({ from }) => from));
  const check = { db, events, rule, storedSince, budgetMs: BUDGET_MS, signal };
  const { outlasting, isComplete } = await findOutlasting(check, expecting);
  const problems = outlasting.map(({ id, withinMs }): StatusFinding => ({
    code: "EXPECTATION_OUTLASTS_RETENTION",
    status: "problem",
    resource: formatSubscriptionName(id),
    title: `Subscription ${id}: its follow-ups can expire before the deadline`,
    message: `It waits ${formatMillis(withinMs)} for a follow-up, but Weir ${describeRule(rule)}. An event can therefore be reported as overdue although it had a follow-up.`,
    remedy: EXPECTATION_REMEDY,
    actions: [
      {
        purpose: "To shorten the wait",
        command: `weir subscriptions update ${id} --within DURATION`,
        kind: "EDIT",
      },
    ],
  }));
  const others = expecting.filter((each) => !outlasting.includes(each));
  return {
    findings: [...problems, ...(await noteExpired(source, others, signal))],
    summaries: [],
    isComplete,
  };
}

/** Weir can look later than an expectation says: after a pause, for past events, or if `within` was longer before. */
async function noteExpired(
  source: Source,
  expecting: readonly Expecting[],
  signal: AbortSignal,
): Promise<StatusFinding[]> {
  const oldestTimes = await readOldestOverdueTimes(source.database, signal);
  const notes: StatusFinding[] = [];
  for (const { id, filter: text } of expecting) {
    const oldest = oldestTimes.get(id);
    if (oldest === undefined) continue;
    const conditions = [selectionOf(undefined, text).filter, timeIs(">=", oldest)];
    const filter = joinFilters(
      "and",
      conditions.filter((each) => each !== undefined),
    );
    const keptSince = await findKeptSince(
      source,
      { filter, now: Date.now(), visibility: ALL_EVENTS },
      signal,
    );
    if (keptSince === undefined) continue;
    notes.push({
      code: "FOLLOW_UPS_EXPIRED",
      status: "note",
      resource: formatSubscriptionName(id),
      title: `Subscription ${id}: some follow-ups may have expired`,
      message: `Retention has removed events from before ${formatTime(keptSince)} that may be follow-ups. An overdue event from before then may have had one that expired before Weir looked.`,
      remedy: "Check those events in your own records, and dismiss their deliveries.",
    });
  }
  return notes;
}
