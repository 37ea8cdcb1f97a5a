import { type RetentionRule, shortDaysOf } from "#core/retention/rule.ts";
import { dailyGrowth, type DailySize, type RetentionPlan } from "#core/store/forecast.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { readConfirmedRule } from "./confirmed-rule.ts";

/** The settings of a worker with the maintain role, which a server may not have. */
export interface SizeLimits {
  readonly capacity: number | undefined;
  readonly retention: RetentionPlan | undefined;
}

/** What the workers have recorded. */
export interface SizeTrend extends SizeLimits {
  /** See {@link dailyGrowth}. */
  readonly bytesPerDay: number | undefined;
}

const TODAY = "date_trunc('day', now(), 'UTC')";
/** A whole week of growth, so that each weekday counts once. */
const IS_RECENT = `day between ${TODAY} - 8 * interval '24 h' and ${TODAY}`;

const RECORD = `
with old as (delete from admin.database_size where not ${IS_RECENT})
insert into admin.database_size as known (day, bytes, lowest_bytes, capacity, retention) values (${TODAY}, $1, $1, $2, $3)
on conflict (day) do update set bytes = $1, lowest_bytes = least(known.lowest_bytes, $1), capacity = $2, retention = $3`;

/** Records the database's current size. */
export async function recordSize(
  db: Database,
  bytes: bigint,
  { capacity, retention }: SizeLimits,
): Promise<void> {
  await db.pool.query({ text: RECORD, values: [bytes, capacity, retention] });
}

interface Row extends DailySize {
  readonly capacity: number | null;
  readonly retention: RetentionPlan | null;
}

/**
 * Reads the latest settings and the growth. All are undefined if no worker has recorded a size for over a week. The plan has the
 * rule that is confirmed now, even if the sizes were measured under an earlier one.
 */
export async function readSizeTrend(db: Database, signal?: AbortSignal): Promise<SizeTrend> {
  const text = `select bytes::float8, lowest_bytes::float8 as "lowestBytes", capacity::float8, retention
    from admin.database_size where ${IS_RECENT} order by day`;
  const days = await read<Row>(db, { text }, signal);
  const measured = days.at(-1)?.retention ?? undefined;
  const confirmed = measured && (await readConfirmedRule(db));
  return {
    capacity: days.at(-1)?.capacity ?? undefined,
    retention: confirmed ? withRule(measured, confirmed.rule) : measured,
    // The last day is not complete.
    bytesPerDay: dailyGrowth(days.slice(0, -1), measured),
  };
}

function withRule(
  { periods, shortPeriods = [], keptLonger = [] }: RetentionPlan,
  rule: RetentionRule,
): RetentionPlan | undefined {
  if (rule.age === undefined && rule.short === undefined) return undefined;
  const isListed = ({ pattern }: { readonly pattern: string }): boolean =>
    shortDaysOf(rule, pattern) !== undefined;
  return {
    ...rule,
    periods,
    shortPeriods: shortPeriods.filter(isListed),
    keptLonger: keptLonger.filter(isListed),
  };
}
