// How the CLI and the console both read durations.

export { DURATION_UNITS, formatMillis, parseDuration } from "#core/duration.ts";

/** What to tell someone whose duration cannot be parsed. */
export const DURATION_ADVICE = "Use a duration such as 30s, 5m, 2h or 7d.";
