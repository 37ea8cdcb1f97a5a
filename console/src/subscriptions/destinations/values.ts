import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";

import { DURATION_ADVICE, DURATION_UNITS, parseDuration } from "#frontend/duration.ts";

/** Formats a duration without rounding, such as "90s". */
export function formatExact(duration: Duration | undefined): string {
  if (duration === undefined) return "";
  const ms = durationMs(duration);
  const [unit, size] = [...DURATION_UNITS].find(([, each]) => ms >= each && ms % each === 0) ?? ["s", 1000];
  return `${ms / size}${unit}`;
}

export type Parser = ReturnType<typeof createParser>;

/** Parses what was typed. `problems` has the texts that cannot be parsed, by the field paths of the server's violations. */
export function createParser() {
  const problems = new Map<string, string>();
  const integer = (path: string, text: string): number => {
    if (!/^\d{0,9}$/.test(text.trim())) problems.set(path, "Use whole numbers.");
    return Number(text);
  };
  const duration = (path: string, text: string): Duration => {
    const ms = parseDuration(text);
    if (ms === undefined) problems.set(path, DURATION_ADVICE);
    return durationFromMs(ms ?? 0);
  };
  /** An empty text and zero both mean none. */
  const optionalDuration = (path: string, text: string): Duration | undefined =>
    text.trim() === "" || parseDuration(text) === 0 ? undefined : duration(path, text);
  return { problems, integer, duration, optionalDuration };
}
