const TIME =
  /^(\d{4}-\d\d-\d\d)([Tt ])(\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(?:([Zz])|(UTC|GMT)|([+-]\d\d)(?::?(\d\d))?)?$/;

/** A time in RFC 3339, or why a text is not a time. */
export type TimeResult = { readonly time: string } | { readonly error: string };

/**
 * Converts a time as spreadsheets and databases write it to RFC 3339. A time in RFC 3339 keeps its text. An error quotes
 * `written`.
 */
export function toRfc3339(cell: string, zone: string | undefined, written: string = cell): TimeResult {
  const quoted = JSON.stringify(written.slice(0, 64));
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
  const clockTime = Temporal.Instant.fromEpochMilliseconds(asUtc).toZonedDateTimeISO("UTC").toPlainDateTime();
  const earlier = clockTime.toZonedDateTime(zone, { disambiguation: "earlier" });
  const later = clockTime.toZonedDateTime(zone, { disambiguation: "later" });
  if (earlier.equals(later)) return { time: `${local}${earlier.offset}` };
  const problem = clockTime.equals(earlier) ? "occurs twice" : "does not exist";
  return { error: `${quoted} ${problem} in that time zone, because the clocks change. Add its UTC offset.` };
}
