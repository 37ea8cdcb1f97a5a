import type { Zone } from "./preferences.ts";

/** Converts what the user typed to a time in filter syntax. Returns undefined if it is no time. */
export function parseTypedTime(typed: string, chosenZone: Zone): string | undefined {
  const text = typed.trim();
  if (/^now(?:[+-]\d+[smhdw])?$/.test(text)) return text;
  const [, date, time = "00:00", offset] =
    /^(\d{4}-\d\d-\d\d)(?:[ T]([\d:.]+)(Z|[+-]\d\d:\d\d)?)?$/.exec(text) ?? [];
  if (date === undefined) return undefined;
  const ms = Date.parse(`${date}T${time}${offset ?? (chosenZone === "utc" ? "Z" : "")}`);
  // Date reads June 31 as July 1.
  const exists = !Number.isNaN(ms) && new Date(date).toISOString().startsWith(date);
  return exists ? new Date(ms).toISOString() : undefined;
}
