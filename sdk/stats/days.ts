import { StatsError } from "./stats-error.ts";

/** A calendar day in a time zone. Its times are in milliseconds since 1970. */
export interface Day {
  /** Such as "2026-11-30". */
  readonly date: string;
  readonly start: number;
  /** The start of the next day. */
  readonly end: number;
}

/** Longer than any day, even one on which a zone changed its offset. */
const MAX_DAY_MS = 49 * 3_600_000;

/** Returns a function that finds the day of a time. It is fast if the times come in order. */
export function createCalendar(timeZone: string | undefined): (time: number) => Day {
  let format: Intl.DateTimeFormat;
  try {
    format = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  } catch {
    const message = `Unknown time zone "${timeZone}". Use a name such as UTC or Europe/Berlin.`;
    throw new StatsError("INVALID_QUERY", message);
  }
  const dateOf = (time: number): string => {
    const [, sign, hours = 0, minutes = 0, seconds = 0] =
      /GMT(\D)(\d+):(\d+)(?::(\d+))?/.exec(format.format(time)) ?? [];
    const offset = ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1_000;
    return new Date(sign === "+" ? time + offset : time - offset).toISOString().split("T")[0]!;
  };
  let day: Day | undefined;
  return (time) => {
    if (day !== undefined && time >= day.start && time < day.end) return day;
    const date = dateOf(time);
    // Daylight saving time can skip or repeat midnight, so the ends of the day are found by bisection.
    const start = firstTime(time - MAX_DAY_MS, time, (each) => dateOf(each) === date);
    const end = firstTime(time, time + MAX_DAY_MS, (each) => dateOf(each) !== date);
    return (day = { date, start, end });
  };
}

/** The first millisecond that passes a test, which `after` fails and `until` passes. */
function firstTime(after: number, until: number, test: (time: number) => boolean): number {
  let [low, high] = [after, until];
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (test(middle)) high = middle;
    else low = middle;
  }
  return high;
}
