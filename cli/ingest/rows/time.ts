import { ROUNDED_NUMBER } from "../csv-row.ts";
import { type TimeResult, toRfc3339 } from "../time.ts";
import { type Notation } from "../reading-options.ts";

const MAX_LENGTH = 64;
const MONTHS = "january february march april may june july august september october november december".split(
  " ",
);
const WEEKDAY = /^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? +/i;
/** The three parts of a date, and the rest. Apache writes a colon after the date. */
const DATE =
  /^(\d{1,4}|[a-z]{3,9})[-/. ]+(\d{1,2}|[a-z]{3,9})[-/., ]+(\d{1,4})(?:(?:t|(?<=\d{4}):|,? +)(.+))?$/i;
/** The hour, the minutes and seconds, AM or PM, and the zone. */
const CLOCK = /^(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?:([ap])m)? ?(.*)$/i;
/** Go writes a zone's name after its offset, and JavaScript writes GMT before it. */
const NAMED_OFFSET = /^(?:GMT|UTC)?([+-]\d\d:?\d\d)(?: [A-Z]+)?$/;
const NUMBER = /^([1-9]\d*)(?:\.(\d+))?(?:e\+?(\d\d?))?$/i;
/** The digits of a Unix time from 2001 to 2286 in seconds, milliseconds, microseconds and nanoseconds. */
const UNIX_DIGITS = [10, 13, 16, 19];

/** Converts a time as tables and logs write it to RFC 3339, or says why it is unknown or ambiguous. */
export function readTime(cell: string, { timeZone, dateOrder }: Notation): TimeResult {
  const text = cell.trim().replaceAll(/\s/g, " ");
  const quoted = JSON.stringify(text.slice(0, MAX_LENGTH));
  const unknown = { error: `${quoted} is not a time in a known format. Write it like 2026-11-01 09:30:00Z.` };
  if (text.length > MAX_LENGTH) return unknown;
  if (ROUNDED_NUMBER.test(text))
    return { error: `${quoted} is a number that a spreadsheet has rounded. Export the column as text.` };
  if (NUMBER.test(text)) {
    const error = `${quoted} is not a Unix time in seconds, milliseconds, microseconds or nanoseconds. In a spreadsheet, format the column as a date and time.`;
    return fromUnixTime(text) ?? { error };
  }

  const [match, first = "", second = "", third = "", rest] = DATE.exec(text.replace(WEEKDAY, "")) ?? [];
  if (match === undefined) return unknown;
  const order = orderOf(first, second) ?? dateOrder;
  if (order === undefined) {
    return {
      error: `${quoted} has its year last. Add --date-order dmy if the day is first, or --date-order mdy if the month is first.`,
    };
  }
  const partOf = (letter: string): string => [first, second, third][order.indexOf(letter)]!;
  const date = toIsoDate(partOf("y"), partOf("m"), partOf("d"));
  if (date === undefined) return { error: `${quoted} is not a valid date in the order ${order}.` };
  const clock = rest === undefined ? startOfDay(date, timeZone) : toIsoClock(rest);
  return clock === undefined ? unknown : toRfc3339(`${date}T${clock}`, timeZone, text);
}

/** Moves the decimal point within the text, because a double cannot hold nanoseconds. */
function fromUnixTime(text: string): TimeResult | undefined {
  const [, whole = "", fraction = "", exponent = "0"] = NUMBER.exec(text)!;
  if (!UNIX_DIGITS.includes(whole.length + Number(exponent))) return undefined;
  const digits = `${whole}${fraction}`.padEnd(10, "0");
  const seconds = new Date(Number(digits.slice(0, 10)) * 1_000).toISOString().slice(0, 19);
  const subseconds = digits.slice(10, 19).replace(/0+$/, "");
  return { time: `${seconds}${subseconds === "" ? "" : `.${subseconds}`}Z` };
}

/** The order of a date's parts, if the date itself shows it. */
function orderOf(first: string, second: string): "ymd" | "dmy" | "mdy" | undefined {
  if (/^\d{4}$/.test(first)) return "ymd";
  if (/^\D/.test(first)) return "mdy";
  return /^\D/.test(second) ? "dmy" : undefined;
}

function toIsoDate(year: string, month: string, day: string): string | undefined {
  const number = Number(month) || MONTHS.findIndex((name) => name.startsWith(month.toLowerCase())) + 1;
  const fullYear = year.length === 2 ? `20${year}` : year;
  const date = `${fullYear}-${String(number).padStart(2, "0")}-${day.padStart(2, "0")}`;
  // Date reads 30 February as a day in March.
  return fullYear.length === 4 && new Date(`${date}T00:00Z`).getUTCDate() === Number(day) ? date : undefined;
}

function toIsoClock(text: string): string | undefined {
  const [match, hourText, minutes = "", half, zone = ""] = CLOCK.exec(text) ?? [];
  if (match === undefined) return undefined;
  let hour = Number(hourText);
  if (half !== undefined) {
    if (hour > 12) return undefined;
    hour = (hour % 12) + (half.toLowerCase() === "p" ? 12 : 0);
  }
  const offset = zone.replace(NAMED_OFFSET, "$1");
  // Digits would join the seconds.
  if (/^[\d.:]/.test(offset)) return undefined;
  return `${String(hour).padStart(2, "0")}${minutes.replace(",", ".")}${offset}`;
}

/** Some zones change their clocks at midnight, so that it is skipped or repeated. */
function startOfDay(date: string, zone: string | undefined): string {
  if (zone === undefined) return "00:00";
  const start = Temporal.PlainDate.from(date).toZonedDateTime(zone);
  return `${start.toPlainTime().toString()}${start.offset}`;
}
