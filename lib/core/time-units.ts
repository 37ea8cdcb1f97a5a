// The lengths of the units of time. A day is a day in UTC, which always has 24 hours. Each value is a literal, so that
// an application's bundler can leave out those that the SDK does not use.

export const SECOND_MS = 1_000;
export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;
const WEEK_MS = 604_800_000;

export const HOUR_SECONDS = 3_600;
export const DAY_SECONDS = 86_400;

export const HOUR_MICROS = 3_600_000_000n;
export const DAY_MICROS = 86_400_000_000n;

/** The units of relative times with their length in milliseconds, largest first. */
export const TIME_UNITS: readonly (readonly [unit: string, ms: number])[] = [
  ["w", WEEK_MS],
  ["d", DAY_MS],
  ["h", HOUR_MS],
  ["m", MINUTE_MS],
  ["s", SECOND_MS],
];
