import {
  DEFAULT_PERCENTILES,
  type Measure,
  MEASURES,
  percentileName,
  TIME_UNITS,
} from "#core/aggregate/names.ts";
import { isFieldName } from "#core/filter/field.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { type PlainEvent, type Stats, type StatsQuery } from "#sdk/index.ts";
import { type StatsTotals } from "#sdk/stats/types.ts";
import { plural } from "../amounts.ts";

export { PERIOD_MS, TIME_UNITS, type TimeUnit } from "#core/aggregate/names.ts";

/** How a group without a value is shown. */
export const NO_VALUE = "(none)";

const STORING_BEHIND =
  "Some events may not be stored yet, because they wait in the event log or in an outbox. Only stored events are counted. Check `weir status` and `weir outbox list`, and try again.";
const MAY_BE_LOST =
  "Some accepted events were skipped or may be lost, so they are not counted. `weir status` tells an operator what to do.";
const DEAD_LETTERS =
  "Some matching events may be dead letters or poisoned outbox entries, which are not counted. `weir status` tells an operator what to do.";

/** Beyond this many decimal places, one sum does not make the others longer. */
const MAX_PADDING = 6;

/** The keys of a query that name a field with numbers. */
const NUMBER_KEYS = [...MEASURES, "percentileOf"] as const;

/** The name of a computed value in a result, in `orderBy` and in a CSV header. */
export type ValueName = Measure | `p${number}` | "distinct";

const TITLES: Readonly<Partial<Record<string, string>>> = {
  count: "Events",
  sum: "Sum",
  avg: "Average",
  min: "Minimum",
  max: "Maximum",
  distinct: "Distinct",
};

/** The heading of a value. A percentile's is its name, such as "p95". */
export function titleOf(name: ValueName | "count"): string {
  return TITLES[name] ?? name;
}

/** The values that a query asks for, besides the count. */
export function valueNamesOf(query: StatsQuery): ValueName[] {
  const ranks = query.percentileOf === undefined ? [] : (query.percentiles ?? DEFAULT_PERCENTILES);
  return [
    ...MEASURES.filter((measure) => query[measure] !== undefined),
    ...ranks.map((rank) => percentileName(rank) as ValueName),
    ...(query.distinct === undefined ? [] : ["distinct" as const]),
  ];
}

/** A group's value as a decimal. Undefined if the group has no number to compute it from, in which case a result's sum is 0. */
export function decimalOf(
  name: ValueName | "count",
  group: StatsTotals,
  query: StatsQuery,
): string | undefined {
  return name === "sum" && hasNothingToSum(group, query) ? undefined : group[name]?.toString();
}

function hasNothingToSum(
  { count, sum, missing, notNumbers, erased }: StatsTotals,
  query: StatsQuery,
): boolean {
  if (count === 0 || sum !== "0") return false;
  // An event also counts as left out if only another field, or only one of its elements, has no number.
  const isOneValue = computedFieldsOf(query).length === 1 && !query.sum?.includes("[*]");
  const leftOut = isOneValue ? erased + missing + notNumbers : erased;
  return leftOut === count;
}

/** The different fields that a query computes with. */
function computedFieldsOf(query: StatsQuery): string[] {
  return [...new Set([...NUMBER_KEYS, "distinct" as const].flatMap((key) => query[key] ?? []))];
}

/** Returns a function that writes a value of each of these groups for people. It rounds only averages. */
export function createValueFormat(
  name: ValueName,
  groups: readonly StatsTotals[],
  query: StatsQuery,
): (group: StatsTotals) => string {
  const textOf = (group: StatsTotals): string | undefined => decimalOf(name, group, query);
  const format = name === "avg" ? formatAverage : createExactFormat(groups.map(textOf));
  return (group) => (textOf(group) === undefined ? "–" : format(textOf(group)!));
}

/** Parses a list such as "50, 95, 99.9". Returns undefined if it has anything but numbers. */
export function parseRanks(text: string): number[] | undefined {
  const ranks = text.split(",").map((rank) => rank.trim());
  return ranks.every((rank) => /^\d+(?:\.\d+)?$/.test(rank)) ? ranks.map(Number) : undefined;
}

/** Says how many events and groups a result has, and how many of the groups its limit lets through. */
export function describeSize({ count, groupCount, groups }: Stats): string {
  const size = `${plural(count, "event")} in ${plural(groupCount, "group")}`;
  return groups.length < groupCount ? `${size}, limited to ${groups.length.toLocaleString("en")}` : size;
}

const TWO_PLACES = new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });
const THREE_DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const PERCENT = new Intl.NumberFormat("en", {
  style: "percent",
  maximumSignificantDigits: 2,
  roundingMode: "ceil",
});

function formatAverage(average: string): string {
  const size = Math.abs(Number(average));
  // Intl takes the digits of a string exactly, but only within the range of a double.
  if (size === Infinity || (size === 0 && average !== "0")) return average;
  return (size > 0 && size < 1 ? THREE_DIGITS : TWO_PLACES).format(average as `${number}`);
}

/** Returns a function that writes these numbers with separators and equally many decimal places. */
function createExactFormat(sums: readonly (string | undefined)[]): (sum: string) => string {
  const places = sums.reduce((most, sum) => Math.max(most, sum?.split(".")[1]?.length ?? 0), 0);
  return (sum) => {
    const [whole = "", fraction = ""] = sum.split(".");
    const padded = fraction.padEnd(Math.min(places, MAX_PADDING), "0");
    return whole.replaceAll(/\B(?=(?:\d{3})+$)/g, ",") + (padded && `.${padded}`);
  };
}

/** An event's payload as text, or in base64 if it is binary. */
export function payloadTextOf({ dataJson, dataText, dataBase64 }: PlainEvent): string {
  return dataJson ?? dataText ?? dataBase64 ?? "";
}

/**
 * Says why a result may be incomplete, in a sentence or two for each reason.
 *
 * @param howToStartAt tells the user how to make a query start at a time.
 */
export function describeGaps(
  stats: Stats,
  query: StatsQuery,
  howToStartAt: (time: string) => string = () => "start there",
): string[] {
  const { missing, notNumbers, erased, possiblyErased, keptSince, percentileError = 0 } = stats;
  if (stats.complete) return [];
  const numberFields = new Set(NUMBER_KEYS.flatMap((key) => query[key] ?? []));
  const allFields = computedFieldsOf(query);
  const uncountable = query.distinct?.startsWith("data.")
    ? `, or null, an object or an array in ${query.distinct}`
    : "";
  const lost = query.latest ? stats.groups.filter(({ latest }) => latest === undefined).length : 0;
  const some = (count: number, one: string, many: string, rest: string): string[] =>
    count === 0 ? [] : [`${plural(count, one, many)} ${rest}`];
  return [
    ...(stats.storingBehind ? [STORING_BEHIND] : []),
    ...(stats.mayBeLost ? [MAY_BE_LOST] : []),
    ...(stats.deadLetters ? [DEAD_LETTERS] : []),
    ...some(
      missing,
      "event has",
      "events have",
      `no ${allFields.join(" or ")}${uncountable}.${explainElements(allFields)}`,
    ),
    ...some(
      notNumbers,
      "event has",
      "events have",
      `a value in ${[...numberFields].join(" or ")} that is not a number.`,
    ),
    ...(percentileError === 0
      ? []
      : [`The percentiles are rounded, by at most ${PERCENT.format(percentileError)}.`]),
    ...some(
      erased,
      "event was",
      "events were",
      "erased. Such an event is counted, but has no subject or payload to group by or to compute with.",
    ),
    ...some(
      possiblyErased,
      "erased event is",
      "erased events are",
      "not counted, but may have matched before.",
    ),
    ...some(
      lost,
      "group has",
      "groups have",
      "lost the latest event to erasure or retention just now. Try again.",
    ),
    ...(keptSince === undefined
      ? []
      : [
          `Retention may have removed events from before ${keptSince.toISOString()}. To leave that time out, ${howToStartAt(keptSince.toISOString())}.`,
        ]),
  ];
}

/** Names each field to group by or to compute with that no event has, because it is probably misspelt. */
export function describeAbsentFields(stats: Stats, query: StatsQuery): string[] {
  // The fields of erased events are unknown.
  if (stats.erased === stats.count) return [];
  const absent = new Set([...absentKeysOf(stats, query), ...absentValuesOf(stats, query)]);
  return Array.from(
    absent,
    (name) => `No matching event has a value in ${name}. If you expected one, check the name.`,
  );
}

function absentKeysOf({ groups, groupCount }: Stats, { by = [] }: StatsQuery): string[] {
  // A group that the limit leaves out may have a value.
  if (groups.length < groupCount) return [];
  return by.filter((_, index) => groups.every(({ key }) => key[index] === null));
}

function absentValuesOf(stats: Stats, query: StatsQuery): string[] {
  if (stats.missing + stats.erased < stats.count || stats.notNumbers > 0) return [];
  const [percentile] = valueNamesOf(query).filter((name) => name.startsWith("p"));
  const absent = [
    stats.avg === undefined && query.avg,
    stats.min === undefined && query.min,
    stats.max === undefined && query.max,
    percentile !== undefined && stats[percentile] === undefined && query.percentileOf,
    stats.distinct === 0 && query.distinct,
  ].filter((field) => typeof field === "string");
  if (absent.length > 0) return absent;
  // Numbers can add up to 0, so the sum's field is named only if no other field explains what is missing.
  return stats.sum === "0" && query.sum !== undefined ? [query.sum] : [];
}

/** Whether a filter is only the unquoted name of a field or a period, which it would search for as text. */
export function isGroupingName(filter: string): boolean {
  const parsed = parseFilter(filter);
  return (
    parsed.ok &&
    parsed.value?.kind === "text" &&
    (isFieldName(filter) || TIME_UNITS.some((unit) => unit === filter))
  );
}

/** The errors in a filter. Check it before adding conditions, which could change its errors or even make it valid. */
export function filterErrors(filter: string): string[] {
  const parsed = parseFilter(filter);
  return parsed.ok ? [] : parsed.violations.map(({ description }) => description);
}

/** What to add about events that lack some fields, if one of those is in an array. */
function explainElements(fields: readonly string[]): string {
  if (!fields.some((field) => field.includes("[*]"))) return "";
  const rule = " An event counts here if even one of its elements has none.";
  // Beside other fields, or through nested arrays, the server may refuse the presence test.
  const isSimple = fields.length === 1 && fields[0]!.split("[*]").length === 2;
  return isSimple ? `${rule} To leave out such elements, add ${fields[0]!}:* to the filter.` : rule;
}
