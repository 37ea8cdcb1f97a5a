import { formatBytes } from "#core/byte-size.ts";
import { listExceptions } from "#core/retention/exceptions.ts";
import { expiryOf, expiryTime } from "#core/retention/expiry.ts";
import { type ShortPart } from "#core/retention/parts.ts";
import { shortAge } from "#core/retention/rule.ts";
import { describeAge, formatUtcDay } from "#core/retention/wording.ts";
import { type Age } from "#core/store/age.ts";
import { type RetentionPlan, type SizedPeriod } from "#core/store/forecast.ts";
import { type TimeSpan } from "#core/store/periods.ts";

import { type StatusFinding } from "../status/finding.ts";

/** The periods that retention removes at the same time, taken together. */
interface Removal extends SizedPeriod {
  /** Such as "on 2030-01-31 UTC". */
  readonly when: string;
}

/** The note in `weir status` and in the console that says which events retention removes next, and when. */
export function noteRemovals(plan: RetentionPlan, parts: readonly ShortPart[], now: number): StatusFinding[] {
  const sentences = [
    ...describeShortRemovals(plan, now),
    ...describeGaps(plan, parts, now),
    ...describeRemovals(plan, now),
  ];
  if (sentences.length === 0) return [];
  return [
    {
      code: "RETENTION_SCHEDULED",
      status: "note",
      resource: "",
      check: "retention",
      title: "What retention removes next",
      message: sentences.join(" "),
    },
  ];
}

/** Names the next removal, and the largest if that is a later one. */
function describeRemovals({ age, drop, periods }: RetentionPlan, now: number): string[] {
  const removals = age === undefined ? [] : listRemovals(periods, age, now);
  const [next] = removals;
  if (next === undefined) return [];
  const largest = removals.toSorted((a, b) => b.bytes - a.bytes)[0]!;
  const sentences = [
    `Retention will ${drop ? "delete" : "detach"} ${formatBytes(next.bytes)} ${next.when}: the events dated before ${formatUtcDay(next.before)}.`,
  ];
  if (largest !== next)
    sentences.push(`Its largest amount is ${formatBytes(largest.bytes)}, ${largest.when}.`);
  if (!drop)
    sentences.push("That frees no space until you drop the tables, because WEIR_RETENTION_DROP is false.");
  return sentences;
}

/** Names the next removal, and the sum of all. */
function describeShortRemovals(plan: RetentionPlan, now: number): string[] {
  const { short, shortPeriods = [] } = plan;
  const [next, ...later] = short === undefined ? [] : listRemovals(shortPeriods, shortAge(short.days), now);
  if (next === undefined) return [];
  const patterns = shortPeriods.filter(({ from }) => from < next.before).map(({ pattern }) => pattern);
  const days = new Set([formatUtcDay(next.from), formatUtcDay(next.before - 1)]);
  const events = `the events of ${[...new Set(patterns)].join(", ")} dated ${[...days].join(" to ")}`;
  const sentences = [`The short retention will delete ${formatBytes(next.bytes)} ${next.when}: ${events}.`];
  if (later.length > 0)
    sentences.push(`With the later days, it will free ${formatBytes(sumBytes(shortPeriods))}.`);
  return sentences;
}

/** Names the current and future times in which a listed source's events get the long retention. */
function describeGaps(plan: RetentionPlan, parts: readonly ShortPart[], now: number): string[] {
  const layout = { rule: plan, parts };
  const exceptions = listExceptions(layout).filter(({ before }) => before > now);
  const stay = plan.age === undefined ? "stay forever" : `stay for ${describeAge(plan.age)}`;
  const describeGap = (pattern: string, { from, before }: TimeSpan): string[] => {
    // No table partition exists yet for the time after the last part.
    if (before === Infinity && from > now) return [];
    if (before === Infinity)
      return [
        `The short retention has not begun for ${pattern}. A worker tries once an hour, but a long transaction such as a backup prevents it. With OpenSearch, it waits for every server and worker to be upgraded, and for room in the cluster.`,
      ];
    if (from > now)
      return [
        `The events of ${pattern} dated from ${formatUtcDay(from)} to ${formatUtcDay(before - 1)} may ${stay}, because events of that time were stored before the source was listed.`,
      ];
    return [
      `The short retention applies to the events of ${pattern} dated ${formatUtcDay(before)} or later, and deletes the first of them on ${formatUtcDay(expiryOf(layout, pattern, before).time)}.`,
      `Earlier events ${stay}.`,
    ];
  };
  return [...Map.groupBy(exceptions, ({ pattern }) => pattern)].flatMap(([pattern, spans]) =>
    joinAdjacent(spans).flatMap((gap) => describeGap(pattern, gap)),
  );
}

function joinAdjacent(spans: readonly TimeSpan[]): TimeSpan[] {
  const joined: TimeSpan[] = [];
  for (const { from, before } of spans) {
    const start = joined.at(-1)?.before === from ? joined.pop()!.from : from;
    joined.push({ from: start, before });
  }
  return joined;
}

function listRemovals(periods: readonly SizedPeriod[], age: Age, now: number): Removal[] {
  const byTime = Map.groupBy(periods, (period) => Math.max(now, expiryTime(period, age)));
  const inOrder = [...byTime].toSorted(([first], [second]) => first - second);
  return inOrder.map(([time, due]) => ({
    when: time === now ? "in its next run" : `on ${formatUtcDay(time)}`,
    from: Math.min(...due.map(({ from }) => from)),
    before: Math.max(...due.map(({ before }) => before)),
    bytes: sumBytes(due),
  }));
}

function sumBytes(periods: readonly SizedPeriod[]): number {
  return periods.reduce((sum, { bytes }) => sum + bytes, 0);
}
