import { quote } from "../../violations.ts";
import { SEVERITY_NAMES, severityNameOf, severityOfLevel } from "../../search/severity.ts";
import { readTimestamp, toMicros } from "../../encoding/timestamp.ts";
import { DAY_MS, TIME_UNITS } from "../../time-units.ts";
import { decimalOf, MAX_DIGITS, plainLength, toPlain } from "../decimal.ts";
import { type Scanner, type Literal } from "./scanner.ts";
import { nearest } from "../suggest.ts";
import { type NumberValue, type SeverityValue, type TimeValue } from "../tree.ts";

/** How far a relative time may be from now: 100 years of 365 days. */
const MAX_RELATIVE_MS = 36_500 * DAY_MS;

/** The literal's text without quotes, treating `*` as an ordinary character. */
export function plainText({ runs }: Literal): string {
  return runs.join("*");
}

/** Parses an unquoted JSON number. Returns undefined if it is not one, or if it is too long, which is also reported. */
export function numberValue(scanner: Scanner, value: Literal): NumberValue | undefined {
  const decimal = decimalOf(plainText(value));
  if (value.isQuoted || decimal === undefined) return undefined;
  const digits = plainLength(decimal);
  if (digits <= MAX_DIGITS) return { kind: "number", decimal: toPlain(decimal) };
  const metadata = { limit: String(MAX_DIGITS), actual: String(digits), unit: "digits" };
  scanner.report(value.position, `The number has ${digits} digits; the limit is ${MAX_DIGITS}.`, metadata);
  return undefined;
}

/** Whether a literal is an unquoted JSON number of any length. */
export function isNumeric(value: Literal): boolean {
  return !value.isQuoted && decimalOf(plainText(value)) !== undefined;
}

/** Suggests the JSON spelling of a number written like +5, .5, 5., 007 or 1_000. */
export function suggestNumber(text: string): string | undefined {
  const number = text
    .replaceAll("_", "")
    .replace(/^\+/, "")
    .replace(/^(-?)0+(?=\d)/, "$1")
    .replace(/^-?(?=\.\d)/, "$&0")
    .replace(/(?<=\d)\.(?=e|$)/i, "");
  return number !== text && decimalOf(number) !== undefined ? number : undefined;
}

const RELATIVE = /^now(?:([+-])(\d{1,12})([a-z]))?$/;

/** Parses a time, quoted or not. Reports an error and returns undefined if it is invalid. */
export function timeValue(scanner: Scanner, value: Literal): TimeValue | undefined {
  const text = plainText(value);
  const relative = RELATIVE.exec(text);
  if (relative !== null) {
    const [, sign, amount = "0", unit = "s"] = relative;
    const ms = TIME_UNITS.find(([name]) => name === unit)?.[1];
    const plusMs = Number(amount) * (ms ?? 0) * (sign === "-" ? -1 : 1);
    if (ms !== undefined && Math.abs(plusMs) <= MAX_RELATIVE_MS) return { kind: "now", plusMs: plusMs || 0 };
    const problem =
      ms === undefined
        ? `Unknown time unit ${quote(unit)}`
        : "A relative time must be within 100 years of now";
    scanner.report(value.position, `${problem}.`, {
      expected: "a unit of s, m, h, d or w and at most 100 years, such as now-15m",
    });
    return undefined;
  }
  const time = readTimestamp(text);
  if (typeof time !== "string") return { kind: "time", micros: toMicros(time) };
  const full = suggestTimestamp(text);
  scanner.report(value.position, `The time ${quote(text)} ${time}.`, {
    expected: "an RFC 3339 timestamp, or a relative time such as now, now-15m or now+1h",
    ...(full !== undefined && { suggestion: full }),
  });
  return undefined;
}

/** Suggests a full timestamp for one that only lacks the time of day, the seconds or the time zone. */
function suggestTimestamp(text: string): string | undefined {
  const match = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d{1,9})?)?)?(Z)?$/i.exec(text);
  if (match === null) return undefined;
  const [, day = "", minute = "00:00", second = ":00"] = match;
  const full = `${day}T${minute}${second}Z`;
  return typeof readTimestamp(full) === "string" ? undefined : `"${full}"`;
}

/** Parses a severity name or number, quoted or not. Reports an error and returns undefined if it is invalid. */
export function severityValue(scanner: Scanner, value: Literal): SeverityValue | undefined {
  const text = plainText(value);
  const [, name = "", step] = /^([A-Za-z]+)([2-4])?$/.exec(text) ?? [];
  const range = SEVERITY_NAMES.indexOf(name.toUpperCase());
  const number = range >= 0 ? range * 4 + Number(step ?? 1) : /^\d{1,2}$/.test(text) ? Number(text) : 0;
  if (range >= 0 && step === undefined) return { kind: "severity", low: number, high: number + 3 };
  if (number >= 1 && number <= 24) return { kind: "severity", low: number, high: number };
  const suggestion =
    severityNameOf(severityOfLevel(text)) ??
    nearest(text, SEVERITY_NAMES) ??
    SEVERITY_NAMES.find((each) => text.toUpperCase().startsWith(each));
  scanner.report(value.position, `Unknown severity ${quote(text)}.`, {
    expected: `${SEVERITY_NAMES.join(", ")} or a number from 1 to 24`,
    ...(suggestion !== undefined && { suggestion }),
  });
  return undefined;
}
