import { create } from "@bufbuild/protobuf";
import { isTimeZone } from "#core/aggregate/calendar.ts";
import { parseTimestamp, toMicros } from "#core/encoding/timestamp.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { nearest } from "#core/filter/suggest.ts";
import { and } from "#core/filter/text.ts";
import { quote } from "#core/violations.ts";
import { type AggregateEventsRequest, AggregateEventsRequestSchema } from "#gen/weir/v1/search_pb.ts";
import { createRequestFields, type RequestFields } from "../../rpc/fields/fields.ts";
import { PARAMETERS } from "./doc.ts";

const NAMES = PARAMETERS.map(({ name }) => name);
const REPEATED = PARAMETERS.filter(({ schema }) => schema.type === "array").map(({ name }) => name);
/** The errors of AggregateEvents use its own names for these parameters. */
const NAMES_OF_FIELDS = new Map([
  ["group_by", "by"],
  ["time_zone", "tz"],
]);
const MAX_INT32 = 2 ** 31 - 1;

/**
 * Reads the query of GET /v1/stats. AggregateEvents checks the filter, the fields and the limits.
 *
 * @throws ConnectError listing every parameter that is unknown, repeated or malformed.
 */
export function readStatsQuery(query: URLSearchParams): AggregateEventsRequest {
  const fields = createRequestFields();
  for (const name of new Set(query.keys())) fields.check(name, problemOfParameter(name, query));
  fields.check("filter", problemOfVariable(query.get("filter") ?? ""));
  const timeZone = withPlusSign(query.get("tz") ?? "");
  const request = create(AggregateEventsRequestSchema, {
    filter: withRange(query.get("filter") ?? "", readRange(query, timeZone, fields)),
    groupBy: query.getAll("by"),
    timeZone,
    percentiles: readRanks(query, fields),
    latest: readLatest(query, fields),
    limit: readLimit(query, fields),
    orderBy: query.get("order_by") ?? "",
  });
  for (const name of ["sum", "avg", "min", "max", "percentileOf", "distinct"] as const) {
    const field = query.get(AggregateEventsRequestSchema.field[name].name);
    if (field !== null) request[name] = field;
  }
  fields.throwIfInvalid();
  return request;
}

function problemOfParameter(name: string, query: URLSearchParams): string | undefined {
  if (!NAMES.includes(name)) {
    const meant = NAMES_OF_FIELDS.get(name) ?? nearest(name, NAMES);
    return `Unknown parameter. ${meant === undefined ? `Use ${NAMES.join(", ")}.` : `Did you mean ${meant}?`}`;
  }
  return query.getAll(name).length > 1 && !REPEATED.includes(name) ? "Give it only once." : undefined;
}

/** A Grafana variable that was not expanded is a valid value that matches nothing, so an alert on it would never fire. */
function problemOfVariable(filter: string): string | undefined {
  const parts = filter.matchAll(/"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|(?<variable>\$\{[\w.:]+\})/gs);
  const variable = parts.find(({ groups }) => groups!["variable"] !== undefined)?.[0];
  if (variable === undefined) return undefined;
  return `The variable ${quote(variable)} was not expanded. An alert rule has no dashboard variables, so write the values instead. To match this text, put it in quotes.`;
}

/**
 * Puts back a plus sign that the URL's query has turned into a space, because few people encode it. That is the sign in
 * "+01:00", "2026-11-01T09:30:00+01:00" and "now+1h".
 */
function withPlusSign(text: string): string {
  return text.replace(/(^|T[\d:.]+|^now) (?=\d)/i, "$1+");
}

/** An invalid filter stays as it is, because more conditions could change its errors or even make it valid. */
function withRange(filter: string, conditions: readonly string[]): string {
  return parseFilter(filter).ok ? and(filter, ...conditions) : filter;
}

/** Returns the conditions that `since` and `until` add to the filter. */
function readRange(query: URLSearchParams, timeZone: string, fields: RequestFields): string[] {
  const now = Date.now();
  const read = (name: string): Bound | undefined => {
    const text = query.get(name);
    if (text === null) return undefined;
    // AggregateEvents rejects an unknown zone.
    const bound = parseBound(withPlusSign(text), isTimeZone(timeZone) ? timeZone : "UTC", now);
    if (bound === undefined) fields.check(name, `${quote(text)} is not a time. ${TIME_ADVICE}`);
    return bound;
  };
  const since = read("since");
  const until = read("until");
  if (since && until && until.micros <= since.micros) fields.check("until", "Must be later than since.");
  return [since ? `time >= "${since.text}"` : "", until ? `time < "${until.text}"` : ""];
}

/** One end of a time range. */
interface Bound {
  /** As a filter writes it. */
  readonly text: string;
  /** Since 1970. */
  readonly micros: bigint;
}

const TIME_ADVICE =
  "Use a time such as 2026-11-01T09:30:00Z, a date, a relative time such as now-7d, or the milliseconds or seconds since 1970.";

function parseBound(given: string, timeZone: string, now: number): Bound | undefined {
  if (/^now[\w+-]*$/.test(given)) return parseRelative(given, now);
  const text = fromUnixTime(given) ?? fromDate(given, timeZone) ?? given;
  const time = parseTimestamp(text);
  return time && { text, micros: toMicros(time) };
}

function parseRelative(text: string, now: number): Bound | undefined {
  const parsed = parseFilter(`time >= ${text}`);
  const value = parsed.ok && parsed.value && "value" in parsed.value ? parsed.value.value : undefined;
  return value?.kind === "now" ? { text, micros: BigInt(now + value.plusMs) * 1_000n } : undefined;
}

/**
 * From 1973 until 2286, Unix time has 9 or 10 digits in seconds and 12 or 13 in milliseconds. Other numbers, such as
 * 20261101, could mean something else.
 */
function fromUnixTime(text: string): string | undefined {
  if (/^(?:0|\d{9,10})$/.test(text)) return new Date(Number(text) * 1_000).toISOString();
  return /^\d{12,13}$/.test(text) ? new Date(Number(text)).toISOString() : undefined;
}

/** A date stands for the start of that day. */
function fromDate(text: string, timeZone: string): string | undefined {
  if (parseTimestamp(`${text}T00:00:00Z`) === undefined) return undefined;
  return Temporal.PlainDate.from(text).toZonedDateTime(timeZone).toInstant().toString();
}

function readRanks(query: URLSearchParams, fields: RequestFields): number[] {
  const texts = query.getAll("percentiles").flatMap((list) => list.split(","));
  if (!texts.every((text) => /^ *\d+(?:\.\d+)? *$/.test(text)))
    fields.check("percentiles", "Use numbers from 0 to 100, such as 50,95,99.9.");
  return texts.map(Number);
}

function readLatest(query: URLSearchParams, fields: RequestFields): boolean {
  const text = query.get("latest")?.toLowerCase() ?? "false";
  if (text !== "true" && text !== "false") fields.check("latest", "Use true or false.");
  return text === "true";
}

function readLimit(query: URLSearchParams, fields: RequestFields): number {
  const text = query.get("limit");
  if (text === null) return 0;
  if (!/^0*[1-9]\d*$/.test(text)) fields.check("limit", "Use a whole number above 0, such as 10.");
  return Math.min(Number(text), MAX_INT32);
}
