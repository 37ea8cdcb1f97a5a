import { joinFilters } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { countAffected } from "#core/retention/affected.ts";
import { shortenedPart } from "#core/retention/consent.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { filterOfPattern } from "#core/retention/sources.ts";
import { type EventSearch } from "#core/store/search.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { EXPECTS_FOLLOW_UPS } from "../schema/destination.ts";
import { readRetentionCutoff, selectionOf } from "./cutoffs.ts";

// Weir looks for a follow-up at the deadline. With --within 14d and a retention of 7d, a payment that came on the first day is
// gone by then, and its order would be reported as overdue. Such an expectation "outlasts" the rule.

/** What a subscription expects to follow each of its events. */
export interface FollowUps {
  readonly filter: string;
  readonly withinMs: number;
}

/** A subscription that expects follow-ups. */
export interface Expecting extends FollowUps {
  readonly id: string;
}

/** A rule, and where to find out which events it applies to. */
export interface RuleCheck {
  readonly db: Database;
  readonly events: Pick<EventSearch, "count">;
  readonly rule: RetentionRule;
  /** Stored events that are dated earlier do not count, in milliseconds since 1970. */
  readonly storedSince?: number;
  /** How long all searches of stored events may take together. */
  readonly budgetMs?: number;
  readonly signal?: AbortSignal | undefined;
}

const BUDGET_MS = 5_000;

const LIST = `
select id, destination ->> 'filter' as filter, delay_ms::float8 as "withinMs" from delivery.subscription
where tenant is null and deleted_at is null and ${EXPECTS_FOLLOW_UPS} order by id`;

/** Lists the subscriptions that expect follow-ups, including the paused ones. */
export function listExpecting(db: Database, signal?: AbortSignal): Promise<readonly Expecting[]> {
  return read<Expecting>(db, { text: LIST }, signal);
}

/**
 * Finds the expectations of which an early follow-up may have expired by the deadline. Any source may send any type, so
 * one that names types and no source counts only if a source with the short retention has sent a matching event.
 * `isComplete` is false if the search for such events ran out of time.
 */
export async function findOutlasting<Each extends FollowUps>(
  check: RuleCheck,
  expectations: readonly Each[],
): Promise<{ readonly outlasting: readonly Each[]; readonly isComplete: boolean }> {
  const deadline = performance.now() + (check.budgetMs ?? BUDGET_MS);
  const outlasting: Each[] = [];
  let isComplete = true;
  for (const expectation of expectations.toSorted((a, b) => b.withinMs - a.withinMs)) {
    // If no event at all expires within this time, the filters of this one and the rest do not matter.
    if (!(await mayExpire(check, undefined, expectation))) break;
    const verdict = await judge(check, expectation, deadline);
    if (verdict === "outlasts") outlasting.push(expectation);
    if (verdict === "unknown") isComplete = false;
  }
  return { outlasting, isComplete };
}

async function judge(
  check: RuleCheck,
  expectation: FollowUps,
  deadline: number,
): Promise<"outlasts" | "fits" | "unknown"> {
  const { events, rule, storedSince = -Infinity, signal } = check;
  const now = Date.now();
  const { filter } = selectionOf(undefined, expectation.filter);
  if (await mayExpire(check, filter, expectation)) return "outlasts";

  // The cutoff knows only the types that the short retention has already removed, and none during its first days.
  const isShort = joinFilters("or", rule.short?.sources.map(filterOfPattern) ?? []);
  if (isShort === undefined) return "fits";
  const fromShortSources = joinFilters("and", filter === undefined ? [isShort] : [filter, isShort])!;
  const since = Math.max(storedSince, now - expectation.withinMs);
  if (since > now || !(await mayExpire(check, fromShortSources, expectation))) return "fits";
  const budgetMs = Math.ceil(deadline - performance.now());
  if (budgetMs <= 0) return "unknown";
  const among = joinFilters("and", [fromShortSources, timeIs(">=", BigInt(since) * 1_000n)]);
  const { count, isExact } = await countAffected(events, {}, { limit: 1, among, budgetMs, signal });
  if (count > 0) return "outlasts";
  return isExact ? "fits" : "unknown";
}

/** Whether an event of this moment that matches a filter may have expired by the deadline. */
async function mayExpire(
  { db, rule }: RuleCheck,
  filter: Filter | undefined,
  { withinMs }: FollowUps,
): Promise<boolean> {
  const now = Date.now();
  const cutoff = await readRetentionCutoff(db, now + withinMs, { filter, tenant: undefined }, rule);
  return cutoff >= BigInt(now) * 1_000n;
}

/** Lists the subscriptions that outlast what `own` removes beyond the confirmed rule. Such a rule must not be confirmed. */
export async function listOutlastingChange(
  source: Pick<RuleCheck, "db" | "events" | "signal">,
  confirmed: RetentionRule,
  own: RetentionRule,
): Promise<readonly Expecting[]> {
  const rule = shortenedPart(confirmed, own, new Date());
  return (await findOutlasting({ ...source, rule }, await listExpecting(source.db, source.signal)))
    .outlasting;
}
