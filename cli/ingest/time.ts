import { InvalidArgumentError } from "commander";

const TIME =
  /^(\d{4}-\d\d-\d\d)([Tt ])(\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(?:([Zz])|(UTC|GMT)|([+-]\d\d)(?::?(\d\d))?)?$/;
const DAY_MS = 86_400_000;

/** A time zone, as a function from an instant to the UTC offset then, such as "+01:00". */
export type TimeZone = (epochMs: number) => string;

/** Parses the value of --time-zone. */
export function timeZone(name: string): TimeZone {
  try {
    const format = new Intl.DateTimeFormat("en", { timeZone: name, timeZoneName: "longOffset" });
    return (epochMs) => format.format(epochMs).split("GMT")[1] || "+00:00";
  } catch {
    throw new InvalidArgumentError("Use a time zone such as UTC, Europe/Berlin or +02:00.");
  }
}

/** Converts a time as spreadsheets and databases write it to RFC 3339. A time in RFC 3339 keeps its text. */
export function toRfc3339(
  cell: string,
  zone: TimeZone | undefined,
): { readonly time: string } | { readonly error: string } {
  const quoted = JSON.stringify(cell.slice(0, 64));
  const [, date, separator, minutes, seconds = ":00", z, utc, offsetHours, offsetMinutes = "00"] =
    TIME.exec(cell.trim()) ?? [];
  const local = `${date}${separator === "t" ? "t" : "T"}${minutes}${seconds}`;
  if (z !== undefined || utc !== undefined) return { time: `${local}${z ?? "Z"}` };
  if (offsetHours !== undefined) return { time: `${local}${offsetHours}:${offsetMinutes}` };
  const asUtc = Date.parse(`${local}Z`);
  if (date === undefined || Number.isNaN(asUtc))
    return { error: `${quoted} is not a time in a known format. Write it like 2026-11-01 09:30:00Z.` };
  if (zone === undefined)
    return { error: `${quoted} has no time zone. Name one, for example with --time-zone UTC.` };
  const nearby = new Set([zone(asUtc - DAY_MS), zone(asUtc + DAY_MS)]);
  const offsets = [...nearby].filter((offset) => {
    const instant = Date.parse(`${local}${offset}`);
    return !Number.isNaN(instant) && zone(instant) === offset;
  });
  if (offsets.length === 1) return { time: `${local}${offsets[0]}` };
  const problem = offsets.length === 0 ? "does not exist" : "occurs twice";
  return { error: `${quoted} ${problem} in that time zone, because the clocks change. Add its UTC offset.` };
}
