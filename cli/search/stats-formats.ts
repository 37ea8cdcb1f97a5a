import { and } from "../../lib/frontend/search/filter-text.ts";
import {
  createValueFormat,
  describeGaps,
  describeSize,
  filterErrors,
  NO_VALUE,
  payloadTextOf,
  titleOf,
  valueNamesOf,
} from "../../lib/frontend/search/stats.ts";
import { type PlainEvent, type Stats, type StatsGroup, type StatsQuery } from "../../sdk/index.ts";
import { escapeControls, withoutControls } from "../output/control-characters.ts";
import { formatCount } from "../output/progress.ts";
import { toTable } from "../output/table.ts";
import { toCell } from "./export-formats.ts";

type Format = (stats: Stats, query: StatsQuery, isTerminal: boolean) => string;

/** Tells the user of the command how to start at a time. */
export const howToStartAt = (time: string): string => `use --since ${time}`;

/** The ways to print the result of `weir stats`. */
export const STATS_FORMATS: Readonly<Record<"table" | "json" | "csv", Format>> = {
  table: toText,
  json: toJson,
  csv: toCsv,
};

/** A table is as wide as its longest value. */
const MAX_VALUE_LENGTH = 100;
const GAP_COLUMNS = [
  ["missing", "MISSING"],
  ["notNumbers", "NOT NUMBERS"],
  ["erased", "ERASED"],
] as const;

function toText(stats: Stats, query: StatsQuery): string {
  const { by = [], latest } = query;
  const values = valueNamesOf(query);
  const formats = values.map((name) => createValueFormat(name, [stats, ...stats.groups], query));
  const gaps = GAP_COLUMNS.filter(([name]) => stats[name] > 0);
  const titles = [
    ...by.map((name) => `${withoutControls(name)} `),
    "EVENTS",
    ...values.map((name) => titleOf(name).toUpperCase()),
    ...gaps.map(([, title]) => title),
    ...(latest ? ["LATEST ", "DATA "] : []),
  ];
  const rows = stats.groups.map((group) => [
    ...group.key.map(shownValue),
    formatCount(group.count),
    ...formats.map((format) => format(group)),
    ...gaps.map(([name]) => formatCount(group[name])),
    ...(latest ? timeAndDataOf(group.latest).map((text) => shortened(text.replaceAll(/\s+/g, " "))) : []),
  ]);
  // Groups are often in different units, such as currencies, so the last line has no sum.
  const total = by.length === 0 ? [] : ["", `${describeSize(stats)}.`];
  if (stats.timeZone) total.push(`Dates are in the time zone ${withoutControls(stats.timeZone)}.`);
  const lines = rows.length === 0 ? ["No events match."] : [...toTable(titles, rows), ...total];
  if (!stats.complete)
    lines.push(
      "",
      "This may be incomplete:",
      ...describeGaps(stats, query, howToStartAt).map((gap) => `  ${withoutControls(gap)}`),
    );
  return `${lines.join("\n")}\n`;
}

/** Quotes a value that could be mistaken for another. */
function shownValue(value: string | null): string {
  if (value === null) return NO_VALUE;
  const isUnclear = value === NO_VALUE || /^$|^[\s"]|\s$|\p{Cc}|\p{Bidi_Control}/u.test(value);
  return shortened(isUnclear ? quoted(value) : value);
}

/** Escapes the characters that {@link shortened} would replace, so that different values look different. */
function quoted(value: string): string {
  return JSON.stringify(value).replaceAll(
    /[\p{Cc}\p{Bidi_Control}]/gu,
    (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

function shortened(value: string): string {
  const text = withoutControls(value);
  return text.length > MAX_VALUE_LENGTH ? `${text.slice(0, MAX_VALUE_LENGTH).toWellFormed()}…` : text;
}

function timeAndDataOf(event: PlainEvent | undefined): string[] {
  return event === undefined ? ["", ""] : [event.time ?? event.receiveTime, payloadTextOf(event)];
}

function toJson(stats: Stats, query: StatsQuery): string {
  const groups = stats.groups.map((group) => ({ ...group, filter: wholeFilterOf(group, query) }));
  return `${escapeControls(JSON.stringify({ ...stats, groups }))}\n`;
}

/** The filter that selects a group's events by itself. Undefined if it would be too long. */
function wholeFilterOf(group: StatsGroup, { filter = "" }: StatsQuery): string | undefined {
  if (group.filter === undefined) return undefined;
  const joined = and(filter, group.filter);
  return filterErrors(joined).length === 0 ? joined : undefined;
}

function toCsv(stats: Stats, query: StatsQuery, isTerminal: boolean): string {
  const { by = [], latest } = query;
  const values = valueNamesOf(query);
  // CSV cannot escape control characters, and a terminal would act on them.
  const cellOf = (text: string | null): string =>
    toCell(isTerminal ? withoutControls(text ?? "") : (text ?? ""));
  const numberColumns = values.length === 0 ? [] : [...values, "missing", "not_numbers"];
  const zone = stats.timeZone === undefined ? [] : [cellOf(stats.timeZone)];
  const header = [
    ...by.map(cellOf),
    "count",
    ...numberColumns,
    "erased",
    "complete",
    ...zone.map(() => "time_zone"),
    ...(latest ? ["latest_name", "latest_time", "latest_data"] : []),
  ];
  // A computed value is not users' text, so a negative one stays a number.
  const rowOf = (group: StatsGroup) => [
    // As in PostgreSQL's CSV, quotes tell an empty string from a missing value.
    ...group.key.map((value) => (value === "" ? '""' : cellOf(value))),
    group.count,
    ...values.map((name) => group[name] ?? ""),
    ...(values.length === 0 ? [] : [group.missing, group.notNumbers]),
    group.erased,
    stats.complete,
    ...zone,
    ...(latest ? [group.latest?.name ?? "", ...timeAndDataOf(group.latest)].map(cellOf) : []),
  ];
  // The byte order mark makes Excel read the file as UTF-8.
  return `\ufeff${[header, ...stats.groups.map(rowOf)].map((cells) => `${cells.join(",")}\r\n`).join("")}`;
}
