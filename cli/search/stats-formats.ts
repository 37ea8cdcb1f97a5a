import { createSumFormat, describeGaps, NO_VALUE } from "../../lib/frontend/search/stats.ts";
import { type Stats, type StatsGroup } from "../../sdk/index.ts";
import { escapeControls, withoutControls } from "../output/control-characters.ts";
import { formatCount, plural } from "../output/progress.ts";
import { toTable } from "../output/table.ts";
import { toCell } from "./export-formats.ts";

interface Fields {
  readonly sum: string | undefined;
  readonly by: readonly string[];
}

type Format = (stats: Stats, fields: Fields) => string;

/** The ways to print the result of `weir stats`. */
export const STATS_FORMATS: Readonly<Record<"table" | "json" | "csv", Format>> = {
  table: toText,
  json: (stats) => `${escapeControls(JSON.stringify(stats))}\n`,
  csv: toCsv,
};

/** A table is as wide as its longest value. */
const MAX_VALUE_LENGTH = 100;
const GAP_COLUMNS = [
  ["missing", "MISSING"],
  ["notNumbers", "NOT NUMBERS"],
  ["erased", "ERASED"],
] as const;

function toText(stats: Stats, { sum, by }: Fields): string {
  const formatSum = createSumFormat([stats, ...stats.groups].map((each) => each.sum));
  const gaps = GAP_COLUMNS.filter(([name]) => stats[name] > 0);
  const titles = [
    ...by.map((name) => `${withoutControls(name)} `),
    "EVENTS",
    ...(sum === undefined ? [] : ["SUM"]),
    ...gaps.map(([, title]) => title),
  ];
  const rows = stats.groups.map((group) => [
    ...group.key.map(shownValue),
    formatCount(group.count),
    ...(group.sum === undefined ? [] : [formatSum(group.sum)]),
    ...gaps.map(([name]) => formatCount(group[name])),
  ]);
  // Groups are often in different units, such as currencies, so the last line has no sum.
  const total =
    by.length === 0 ? [] : ["", `${plural(stats.count, "event")} in ${plural(rows.length, "group")}.`];
  if (stats.timeZone) total.push(`Dates are in the time zone ${withoutControls(stats.timeZone)}.`);
  const lines = rows.length === 0 ? ["No events match."] : [...toTable(titles, rows), ...total];
  if (!stats.complete)
    lines.push(
      "",
      "This may be incomplete:",
      ...describeGaps(stats, sum).map((gap) => `  ${withoutControls(gap)}`),
    );
  return `${lines.join("\n")}\n`;
}

/** Quotes a value that could be mistaken for another. */
function shownValue(value: string | null): string {
  if (value === null) return NO_VALUE;
  const isUnclear = value === NO_VALUE || /^$|^[\s"]|\s$|\p{Cc}/u.test(value);
  const text = withoutControls(isUnclear ? JSON.stringify(value) : value);
  return text.length > MAX_VALUE_LENGTH ? `${text.slice(0, MAX_VALUE_LENGTH).toWellFormed()}…` : text;
}

function toCsv(stats: Stats, { sum, by }: Fields): string {
  // CSV cannot escape control characters, and a terminal would act on them.
  const cellOf = (text: string | null): string => toCell(withoutControls(text ?? ""));
  const sumColumns = sum === undefined ? [] : ["sum", "missing", "not_numbers"];
  const zone = stats.timeZone === undefined ? [] : [cellOf(stats.timeZone)];
  const header = [
    ...by.map(cellOf),
    "count",
    ...sumColumns,
    "erased",
    "complete",
    ...zone.map(() => "time_zone"),
  ];
  // A sum is not users' text, so a negative one stays a number.
  const rowOf = (group: StatsGroup) => [
    ...group.key.map(cellOf),
    group.count,
    ...(sum === undefined ? [] : [group.sum, group.missing, group.notNumbers]),
    group.erased,
    stats.complete,
    ...zone,
  ];
  // The byte order mark makes Excel read the file as UTF-8.
  return `\ufeff${[header, ...stats.groups.map(rowOf)].map((cells) => `${cells.join(",")}\r\n`).join("")}`;
}
