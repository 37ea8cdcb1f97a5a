import { StatsError } from "./stats-error.ts";

/** A calendar day or month in a time zone. Its times are in milliseconds since 1970. */
export interface Period {
  /** Such as "2026-11-30" or "2026-11". */
  readonly date: string;
  readonly start: number;
  /** The start of the next period. */
  readonly end: number;
}

/** Longer than any month, even if a zone changed its offset in that month. */
const MAX_PERIOD_MS = 33 * 86_400_000;
/** The forms of TZ that Intl follows, but does not accept as an option: a path, or a fixed POSIX offset such as "JST-9". */
const UNNAMED_ZONE = /^\/|^[a-z]+[+-]?\d+$/i;

/** Whether a name in `by` stands for a calendar period instead of a field. */
export function isPeriod(name: string): name is "day" | "month" {
  return name === "day" || name === "month";
}

/** The name of this computer's time zone. If Intl does not recognise TZ, this is the text of TZ. */
export function localTimeZone(): string {
  const { process } = globalThis as { process?: { env?: Record<string, string | undefined> } };
  const name = new Intl.DateTimeFormat().resolvedOptions().timeZone as string | undefined;
  const variable = process?.env?.["TZ"]?.replace(/^:/, "") ?? "";
  // Intl gives a POSIX rule a wrong name: it calls "GMT+1" "+01:00", which has the opposite sign, and "CET-1CEST" "UTC".
  return name && name !== "Etc/Unknown" && !/\d/.test(variable) ? name : variable || "UTC";
}

/** Returns a function that finds the day or month of a time. It is fast if the times come in order. */
export function createCalendar(unit: "day" | "month", givenZone?: string): (time: number) => Period {
  // Intl silently uses UTC if TZ is misspelt, but rejects the same name as an option.
  const timeZone = givenZone ?? (UNNAMED_ZONE.test(localTimeZone()) ? undefined : localTimeZone());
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
    const date = new Date(sign === "+" ? time + offset : time - offset).toISOString().split("T")[0]!;
    return unit === "day" ? date : date.slice(0, -"-01".length);
  };
  let period: Period | undefined;
  return (time) => {
    if (period !== undefined && time >= period.start && time < period.end) return period;
    const date = dateOf(time);
    // Daylight saving time can skip or repeat midnight, so the ends of the period are found by bisection.
    const start = firstTime(time - MAX_PERIOD_MS, time, (each) => dateOf(each) === date);
    const end = firstTime(time, time + MAX_PERIOD_MS, (each) => dateOf(each) !== date);
    return (period = { date, start, end });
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
