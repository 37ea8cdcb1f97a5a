import { conditionsOf, type Filter } from "../filter/tree.ts";
import { type Age, subtractAge } from "../store/age.ts";
import { periodOfSize, type TimeSpan } from "../store/periods.ts";
import { DAY_MS } from "../time-units.ts";
import { mayMatchEvents } from "./may-match.ts";
import { findParts, findRemoval, mayMatchRemoved, type ShortPart } from "./parts.ts";
import { type RetentionRule, shortAge, shortDaysOf } from "./rule.ts";

// Start here to learn how retention works. Each layer has it in a folder `retention/`. This follows the telemetry that /api sends
// on 9 January, with WEIR_RETENTION_SHORT=7d. "store" stands for lib/event-store/postgres/retention/.
//
//   October      An operator confirms the rule (commands/retention/confirm.ts, workers/retention/consent.ts). A worker gives each
//                table partition up to January a short part for /api (store/layout.ts), and records it (lib/postgres/retention/).
//   7 January    A worker creates the part's table for 9 January (store/days.ts).
//   9 January    PostgreSQL routes the events into that table. Nothing in the path of storing knows of retention.
//   Until 16th   `expiryOf` below says that they expire on the 17th. `weir where` and status repeat that (server/retention/).
//                A subscription that would wait longer for them is refused (lib/postgres/retention/expectations.ts).
//   17 January   A worker finds that the day is due (workers/retention/task.ts), and saves its offsets and the events that
//                deliveries still need (workers/retention/expire.ts). One transaction drops the table with its rollups and row
//                groups, and records the removal in the part (store/expire-short.ts). The keys go afterwards (store/cleanup.ts).
//   From then    Sums, tails and resends learn from the part what is gone (parts.ts).
//   8 February   January's last day expires, and the part is dropped. Its record stays.
//
// The long retention takes the same steps with a whole table partition (store/expire-long.ts). With OpenSearch, an index takes
// the place of each table (lib/event-store/opensearch/short/). Times are in milliseconds since 1970.

/** Everything that decides when an event expires. */
export interface RetentionLayout {
  readonly rule: RetentionRule;
  readonly parts: readonly ShortPart[];
}

/** When and why an event expires. */
export type EventExpiry = ShortExpiry | LongExpiry;

/** The expiry of an event in a short part that the rule covers. */
export interface ShortExpiry {
  readonly retention: "short";
  /** The midnight at which it is due. */
  readonly time: number;
  readonly part: ShortPart;
  readonly age: Age;
}

/** The expiry of any other event. */
export interface LongExpiry {
  readonly retention: "long";
  /** The earliest midnight at which it can be due, or Infinity. It goes only with the rest of its period. */
  readonly time: number;
  readonly reason: LongReason;
  /** The part in which it is, or would have been. */
  readonly part: ShortPart | undefined;
}

/**
 * Why an event does not have the short retention.
 *
 * - "not listed": the rule does not list its source.
 * - "no part": its source had no part for its time.
 * - "part dropped": it arrived after its part was dropped.
 * - "part not listed": its part has sources that the rule does not list, and the events of a part go together.
 */
export type LongReason = "not listed" | "no part" | "part dropped" | "part not listed";

/**
 * Says when an event expires that is stored, or would be stored now. Workers remove events by this answer, and all that Weir
 * tells its users about expiry rests on it.
 *
 * @param source can also be a pattern. The answer then holds for all of its sources that have no narrower part.
 */
export function expiryOf({ rule, parts }: RetentionLayout, source: string, time: number): EventExpiry {
  const day = periodOfSize(time, "day");
  const candidates = findParts(parts, source, time);
  const part = candidates.find(({ isDropped }) => !isDropped) ?? candidates[0];
  const days = part === undefined || part.isDropped ? undefined : shortDaysOf(rule, part.pattern);
  if (part !== undefined && days !== undefined) {
    const age = shortAge(days);
    return { retention: "short", time: expiryTime(day, age), part, age };
  }
  return {
    retention: "long",
    time: rule.age === undefined ? Infinity : expiryTime(day, rule.age),
    reason: reasonForLong(rule, source, part),
    part,
  };
}

function reasonForLong(rule: RetentionRule, source: string, part: ShortPart | undefined): LongReason {
  if (part !== undefined && !part.isDropped) return "part not listed";
  if (shortDaysOf(rule, source) === undefined) return "not listed";
  return part === undefined ? "no part" : "part dropped";
}

/** Whether retention may have removed an event by `now`, because the event is due or its part records a removal. */
export function mayHaveExpired(layout: RetentionLayout, source: string, time: number, now: number): boolean {
  return expiryOf(layout, source, time).time <= now || findRemoval(layout.parts, source, time) !== undefined;
}

/** Stands for the types that a filter does not name. No event has an empty type. */
const UNNAMED_TYPE = "";

/**
 * Like {@link expiryOf}, for the events that a filter may match and that are still to come: the least age at which one expires.
 * Undefined if none does.
 *
 * The short retention chooses events by source, and any source may send any type. Strictly, even `type = "order"` could then
 * match an event with the short retention, and so could nearly every filter. So a filter that names types and no source gets
 * the short age only once the short retention has removed an event of one of those types.
 *
 * @param visible the filter, restricted to the types of which the caller may learn.
 */
export function shortestAgeOf(
  { rule, parts }: RetentionLayout,
  filter: Filter | undefined,
  visible: Filter | undefined,
): Age | undefined {
  if (rule.short === undefined) return rule.age;
  const listed = parts.filter(({ pattern }) => shortDaysOf(rule, pattern) !== undefined);
  const mayMatchOld = listed.some((part) => mayMatchRemoved(visible, part));
  const types = filter !== undefined && namesSource(filter) ? "any" : [UNNAMED_TYPE];
  const mayMatchNew = rule.short.sources.some((pattern) => mayMatchEvents(filter, { pattern, types }));
  return mayMatchOld || mayMatchNew ? shortAge(rule.short.days) : rule.age;
}

function namesSource(filter: Filter): boolean {
  return conditionsOf(filter, { skipNegated: true }).some(
    (each) => "field" in each && each.field.kind === "string" && each.field.name === "source",
  );
}

/** The midnight at which a period expires. */
export function expiryTime({ before }: TimeSpan, age: Age): number {
  const time = subtractAge(new Date(before), { months: -age.months, days: -age.days });
  // That month may be too short to have the same day.
  return time.getTime() + (subtractAge(time, age).getTime() < before ? DAY_MS : 0);
}
