import { DAY_MS, TIME_UNITS } from "./time-units.ts";

/** The units of durations with their length in milliseconds, largest first. */
export const DURATION_UNITS: ReadonlyMap<string, number> = new Map([...TIME_UNITS, ["ms", 1]]);

/** 100 years, as in filters. */
const MAX_MS = 36_500 * DAY_MS;

/**
 * Parses a duration that a person typed, such as "1.5s", "7 d" or "0", into whole milliseconds. Returns undefined for any
 * other text, and for a duration that would be rounded to 0, which can mean "no limit".
 */
export function parseDuration(text: string): number | undefined {
  if (text.trim() === "0") return 0;
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?)\s*([a-z]+)$/.exec(text.trim()) ?? [];
  const exact = Number(amount) * (DURATION_UNITS.get(unit) ?? Number.NaN);
  const ms = Math.round(exact);
  return exact === 0 || (ms > 0 && ms <= MAX_MS) ? ms : undefined;
}

/** Formats a duration as a person would type it, in the largest unit that keeps it exact, such as "90m". */
export function formatMillis(ms: number): string {
  const [unit, size] = [...DURATION_UNITS].find(([, each]) => ms >= each && ms % each === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}
