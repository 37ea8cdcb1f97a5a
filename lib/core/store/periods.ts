import { DAY_MS } from "../time-units.ts";
import { type Age, subtractAge } from "./age.ts";

// A store divides time into periods, and retention removes whole periods. Each is a run of UTC days within one month,
// so periods of different sizes fit together when the retention changes. Times are milliseconds since 1970.

/** A half-open range of event time. */
export interface TimeSpan {
  readonly from: number;
  readonly before: number;
}

/** Weeks start on the 1st, 8th, 15th and 22nd, and a month's last week runs to its end. */
export type PeriodSize = "day" | "week" | "month";

/** Chooses the size that keeps fewer than about 40 periods for a retention of up to three years. */
export function periodSize(retention: Age | undefined): PeriodSize {
  const days = retention === undefined ? Infinity : 31 * retention.months + retention.days;
  if (days <= 31) return "day";
  return days < 124 ? "week" : "month";
}

/** The time whose periods are created in advance: what is kept, up to four months, and some periods ahead. */
export function preparedSpan(retention: Age | undefined, now: number): TimeSpan {
  const size = periodSize(retention);
  if (retention === undefined || size === "month")
    return { from: dayOfMonth(now, -4, 1), before: dayOfMonth(now, 4, 1) };
  let { before } = periodOfSize(now, size);
  for (let ahead = size === "day" ? 7 : 3; ahead > 0; ahead--) ({ before } = periodOfSize(before, size));
  return { from: periodOfSize(subtractAge(new Date(now), retention).getTime(), size).from, before };
}

/**
 * The period that should hold a time. Time that has already expired is divided only into months, so that late events
 * need few periods.
 */
export function periodAt(time: number, retention: Age | undefined, now: number): TimeSpan {
  const kept = preparedSpan(retention, now).from;
  if (time >= kept) return periodOfSize(time, periodSize(retention));
  const { from, before } = periodOfSize(time, "month");
  return { from, before: Math.min(before, kept) };
}

/** The periods that overlap a span, oldest first. */
export function periodsIn(span: TimeSpan, retention: Age | undefined, now: number): readonly TimeSpan[] {
  const periods: TimeSpan[] = [];
  for (let time = span.from; time < span.before; time = periods.at(-1)!.before)
    periods.push(periodAt(time, retention, now));
  return periods;
}

/** The parts of a period that the `existing` ones, oldest first, do not cover. */
export function uncovered(period: TimeSpan, existing: readonly TimeSpan[]): readonly TimeSpan[] {
  const gaps: TimeSpan[] = [];
  let { from } = period;
  for (const each of existing) {
    if (each.before <= from || each.from >= period.before) continue;
    if (each.from > from) gaps.push({ from, before: each.from });
    from = each.before;
  }
  return from < period.before ? [...gaps, { from, before: period.before }] : gaps;
}

/** The day, week or month that contains a time. */
export function periodOfSize(time: number, size: PeriodSize): TimeSpan {
  const day = new Date(time).getUTCDate();
  const first = { day, week: Math.min(22, day - ((day - 1) % 7)), month: 1 }[size];
  const from = dayOfMonth(time, 0, first);
  if (size === "day") return { from, before: from + DAY_MS };
  return { from, before: size === "week" && first < 22 ? from + 7 * DAY_MS : dayOfMonth(time, 1, 1) };
}

function dayOfMonth(time: number, monthsLater: number, day: number): number {
  const date = new Date(time);
  // Date.UTC would map the years 0 to 99 to the 1900s.
  return new Date(0).setUTCFullYear(date.getUTCFullYear(), date.getUTCMonth() + monthsLater, day);
}
