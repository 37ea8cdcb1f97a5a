import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";

import { DAY_MS, HOUR_MS } from "#core/time-units.ts";

import { type Zone } from "./preferences.ts";

export { formatBytes, plural } from "#frontend/amounts.ts";

const exact = new Intl.NumberFormat("en");
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** Formats 12345 as "12,345". */
export function formatCount(count: number | bigint): string {
  return exact.format(count);
}

/** Formats 12345 as "12.3K". */
export function formatCompact(count: number | bigint): string {
  return compact.format(count);
}

/** Formats a duration in its largest unit, such as "250 ms", "1.5 s" or "3 h". */
export function formatDuration(ms: number): string {
  const units = [
    [DAY_MS, "d"],
    [HOUR_MS, "h"],
    [60_000, "min"],
    [1000, "s"],
  ] as const;
  const [size, unit] = units.find(([each]) => Math.abs(ms) >= each) ?? [1, "ms"];
  const amount = ms / size;
  return `${Number(amount.toFixed(Math.abs(amount) < 10 ? 1 : 0))} ${unit}`;
}

/** Turns "NOT_FOUND" or "CreateApiKey" into "Not found" or "Create API key". */
export function humanize(code = "UNKNOWN"): string {
  const words = code
    .replaceAll(/(?<=[a-z])(?=[A-Z])|_/g, " ")
    .toLowerCase()
    .replaceAll(/\b(?:id|url|api|tls|ca|ttl)\b/g, (word) => word.toUpperCase());
  return words.charAt(0).toUpperCase() + words.slice(1);
}

/** A protobuf timestamp, or milliseconds since 1970. */
export type Instant = Timestamp | number;

/** Converts to milliseconds since 1970. */
export function toMs(time: Instant): number {
  // Rounding the nanoseconds up could move a time into the next second.
  return typeof time === "number" ? time : timestampMs({ ...time, nanos: time.nanos - (time.nanos % 1e6) });
}

/** Formats a time as "2026-01-31 14:05:09", optionally with milliseconds. */
export function formatTime(time: Instant, zone: Zone, withMs = false): string {
  const ms = toMs(time);
  const offset = zone === "utc" ? 0 : new Date(ms).getTimezoneOffset() * 60_000;
  return new Date(ms - offset)
    .toISOString()
    .slice(0, withMs ? -1 : -5)
    .replace("T", " ");
}
