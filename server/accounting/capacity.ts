import { formatBytes } from "#core/byte-size.ts";
import { shortAge } from "#core/retention/rule.ts";
import { type Age } from "#core/store/age.ts";
import {
  expiryTime,
  forecastFullDay,
  type Outlook,
  type RetentionPlan,
  type SizedPeriod,
} from "#core/store/forecast.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { listShortParts, type ShortPart } from "#postgres/retention/short-parts.ts";
import { readSizeTrend } from "#postgres/retention/sizes.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type StatusFinding } from "../status/finding.ts";

const WARNING_PERCENT = 80;
const WORSE_PERCENTS = [90, 95];

/**
 * Warns of a database that nears its capacity, and notes when retention will free space.
 *
 * @param ownCapacity this process's setting. Without it, the workers' applies.
 */
export async function checkCapacity(
  database: Database,
  ownCapacity: number | undefined,
  signal?: AbortSignal,
): Promise<StatusFinding[]> {
  const { retention, bytesPerDay = 0, ...workers } = await readSizeTrend(database, signal);
  const [capacity, now] = [ownCapacity ?? workers.capacity, Date.now()];
  const parts = retention?.short === undefined ? [] : await listShortParts(database, signal);
  const notes = retention === undefined ? [] : noteRemovals(retention, parts, now);
  if (capacity === undefined) return notes;
  const bytes = Number(await readDatabaseSize(database, signal));
  return [...warnOfSize({ now, bytes, capacity, bytesPerDay, retention }), ...notes];
}

function warnOfSize(outlook: Outlook): StatusFinding[] {
  const { bytes, capacity, bytesPerDay, retention } = outlook;
  const percent = Math.floor((100 * bytes) / capacity);
  const fullDay = bytes < capacity ? forecastFullDay(outlook) : undefined;
  if (percent < WARNING_PERCENT && fullDay === undefined) return [];
  const forecast =
    fullDay === undefined
      ? ""
      : ` At ${formatBytes(bytesPerDay)} a day, it will be full around ${dateOf(fullDay)}.`;
  const remedy = `Enlarge the disk and raise WEIR_DATABASE_CAPACITY, or ${remedyFor(retention)} for the workers to delete old events, and confirm that with \`${weirCommand("retention confirm")}\`.`;
  const message = `The database takes ${formatBytes(bytes)} of ${formatBytes(capacity)} (${percent}%).${forecast}`;
  return [
    {
      code: "DATABASE_FILLING",
      status: "warning",
      resource: "",
      level: WORSE_PERCENTS.filter((each) => percent >= each).length,
      title: "The database is filling up",
      message,
      remedy,
    },
  ];
}

function remedyFor(retention: RetentionPlan | undefined): string {
  if (retention?.short !== undefined)
    return "shorten WEIR_RETENTION_SHORT, or set or shorten WEIR_RETENTION,";
  if (retention === undefined) return "set WEIR_RETENTION and WEIR_RETENTION_DROP=true";
  return retention.drop
    ? "shorten WEIR_RETENTION"
    : "drop any detached partitions and set WEIR_RETENTION_DROP=true";
}

function noteRemovals(plan: RetentionPlan, parts: readonly ShortPart[], now: number): StatusFinding[] {
  const sentences = [
    ...describeShortRemovals(plan, now),
    ...describeShortStarts(plan, parts, now),
    ...describeRemovals(plan, now),
  ];
  if (sentences.length === 0) return [];
  return [
    {
      code: "RETENTION_SCHEDULED",
      status: "note",
      resource: "",
      check: "retention",
      title: "Old events will expire",
      message: sentences.join(" "),
    },
  ];
}

/** Names the next removal, and the largest if that is a later one. */
function describeRemovals({ age, drop, periods }: RetentionPlan, now: number): string[] {
  const removals = age === undefined ? [] : listRemovals(periods, age, now);
  if (removals.length === 0) return [];
  const named = new Set([removals[0]!, removals.toSorted((a, b) => b.bytes - a.bytes)[0]!]);
  const amounts = Array.from(named, ({ bytes, when }) => `${formatBytes(bytes)} ${when}`).join(
    ", and its largest amount of ",
  );
  return [
    drop
      ? `Retention will free ${amounts}.`
      : `Retention will detach ${amounts}. That frees no space until you drop the tables, because WEIR_RETENTION_DROP is false.`,
  ];
}

/** Names the next removal, and the sum of all. */
function describeShortRemovals({ short, shortPeriods = [] }: RetentionPlan, now: number): string[] {
  const [next, ...later] = short === undefined ? [] : listRemovals(shortPeriods, shortAge(short.days), now);
  if (next === undefined) return [];
  const total = later.length === 0 ? "" : `, and ${formatBytes(sumBytes(shortPeriods))} in all`;
  return [`The short retention will free ${formatBytes(next.bytes)} ${next.when}${total}.`];
}

/** Names the sources whose events of today still get the long retention. */
function describeShortStarts({ short }: RetentionPlan, parts: readonly ShortPart[], now: number): string[] {
  return (short?.sources ?? []).flatMap((pattern) => {
    const part = parts.find((each) => each.pattern === pattern && each.before > now);
    if (part === undefined)
      return `The short retention has not begun for ${pattern}. A worker tries once an hour, but a long transaction such as a backup prevents it.`;
    return part.from <= now
      ? []
      : `The short retention applies to the events of ${pattern} from ${dateOf(part.from)} on.`;
  });
}

function listRemovals(
  periods: readonly SizedPeriod[],
  age: Age,
  now: number,
): { when: string; bytes: number }[] {
  const byTime = Map.groupBy(periods, (period) => Math.max(now, expiryTime(period, age)));
  return Array.from(byTime, ([time, due]) => ({
    when: time === now ? "in its next run" : `on ${dateOf(time)}`,
    bytes: sumBytes(due),
  }));
}

function sumBytes(periods: readonly SizedPeriod[]): number {
  return periods.reduce((sum, { bytes }) => sum + bytes, 0);
}

function dateOf(time: number): string {
  return new Date(time).toISOString().slice(0, "YYYY-MM-DD".length);
}
