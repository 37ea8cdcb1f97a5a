import { type KeptLonger } from "../retention/exceptions.ts";
import { expiryTime } from "../retention/expiry.ts";
import { type RetentionRule, shortAge } from "../retention/rule.ts";
import { DAY_MS } from "../time-units.ts";
import { periodAt, periodOfSize, type TimeSpan } from "./periods.ts";

/** A period that has events, with its disk space. */
export interface SizedPeriod extends TimeSpan {
  readonly bytes: number;
}

/** One day of the sources that match a pattern, with its disk space. */
export interface SizedShortDay extends SizedPeriod {
  readonly pattern: string;
  /** Its space is in OpenSearch, so its removal frees none in the database. */
  readonly isInCluster?: boolean;
}

/** The confirmed rule, and the periods in PostgreSQL that it will remove, oldest first. */
export interface RetentionPlan extends RetentionRule {
  readonly periods: readonly SizedPeriod[];
  /** The days that the short retention will remove, once for each source pattern. Their space is not part of `periods`. */
  readonly shortPeriods?: readonly SizedShortDay[];
  /** The stored events of the short retention's sources that have the long retention. */
  readonly keptLonger?: readonly KeptLonger[];
}

/** The database's last and lowest size on one UTC day. */
export interface DailySize {
  readonly bytes: number;
  readonly lowestBytes: number;
}

const FORECAST_DAYS = 14;

/**
 * The bytes that a usual day adds before retention drops anything, or undefined with fewer than four `days`. The two
 * largest days count only as much as the third, so that one import is no trend, even if it ran over midnight.
 */
export function dailyGrowth(days: readonly DailySize[], retention?: RetentionPlan): number | undefined {
  // Retention drops periods just after midnight, which is the day's lowest point.
  const isDropping = retention !== undefined && (retention.drop || retention.short !== undefined);
  const added = days
    .slice(1)
    .map(({ bytes, lowestBytes }, index) => bytes - (isDropping ? lowestBytes : days[index]!.bytes));
  const limit = added.toSorted((a, b) => b - a)[2];
  if (limit === undefined) return undefined;
  return added.reduce((sum, bytes) => sum + Math.max(0, Math.min(bytes, limit)), 0) / added.length;
}

/** The input of {@link forecastFullDay}. Sizes are in bytes. */
export interface Outlook {
  readonly now: number;
  readonly bytes: number;
  readonly capacity: number;
  readonly bytesPerDay: number;
  readonly retention?: RetentionPlan | undefined;
}

/** The start of the day on which the database reaches its capacity, if that is within two weeks. */
export function forecastFullDay({
  now,
  bytes,
  capacity,
  bytesPerDay,
  retention,
}: Outlook): number | undefined {
  const { age, periods = [] } = retention?.drop ? retention : {};
  const short = retention?.short;
  const shortPeriods = retention?.shortPeriods?.filter(({ isInCluster }) => !isInCluster) ?? [];
  const expiryOf = (period: TimeSpan): number => (age === undefined ? Infinity : expiryTime(period, age));
  const shortExpiryOf = (period: TimeSpan): number =>
    short === undefined ? Infinity : expiryTime(period, shortAge(short.days));
  const shortShare = bytesPerDay === 0 ? 0 : Math.min(1, averageDay(shortPeriods, now) / bytesPerDay);
  const changes = [
    ...periods.map((period) => ({ time: expiryOf(period), bytes: -period.bytes })),
    ...shortPeriods.map((period) => ({ time: shortExpiryOf(period), bytes: -period.bytes })),
  ];
  for (let day = periodOfSize(now, "day").from; day <= now + FORECAST_DAYS * DAY_MS; day += DAY_MS) {
    const added = bytesPerDay * Math.min(1, (day + DAY_MS - now) / DAY_MS);
    const period = periods.find(({ from, before }) => from <= day && day < before) ?? periodAt(day, age, now);
    changes.push(
      { time: day, bytes: added },
      { time: expiryOf(period), bytes: -added * (1 - shortShare) },
      { time: shortExpiryOf(periodOfSize(day, "day")), bytes: -added * shortShare },
    );
    const size = changes.reduce((sum, change) => (change.time <= day ? sum + change.bytes : sum), bytes);
    if (size >= capacity) return day;
  }
  return undefined;
}

/** The bytes of an average day, among the days that have ended. */
function averageDay(days: readonly SizedPeriod[], now: number): number {
  const ended = days.filter(({ before }) => before <= now);
  const count = new Set(ended.map(({ from }) => from)).size;
  return count === 0 ? 0 : ended.reduce((sum, { bytes }) => sum + bytes, 0) / count;
}
