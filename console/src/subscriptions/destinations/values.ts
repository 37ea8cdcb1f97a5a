import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";

const UNITS = new Map([
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1000],
  ["ms", 1],
]);

/** Formats a duration without rounding, such as "90s". */
export function formatExact(duration: Duration | undefined): string {
  if (duration === undefined) return "";
  const ms = durationMs(duration);
  const [unit, size] = [...UNITS].find(([, each]) => ms >= each && ms % each === 0) ?? ["s", 1000];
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
    const [, amount = 0, unit = ""] = /^(\d{1,9}(?:\.\d+)?) ?(ms|s|m|h|d)$/.exec(text.trim()) ?? [];
    if (unit === "") problems.set(path, "Use a number with ms, s, m, h or d, such as 30s.");
    return durationFromMs(Math.round(Number(amount) * (UNITS.get(unit) ?? 0)));
  };
  return { problems, integer, duration };
}
