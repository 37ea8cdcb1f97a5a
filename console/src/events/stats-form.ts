import { parseRanks } from "#frontend/search/stats.ts";
import { type StatsQuery } from "#sdk/index.ts";
import { localTimeZone } from "#sdk/stats/time-zone.ts";
import { zone } from "../lib/preferences.ts";

/** The text fields of "Group and sum", row by row. Each name is a parameter of the page's URL. */
export const FIELD_ROWS = [
  [
    { name: "by", label: "Group by", placeholder: "data.currency", list: "stats-groupings" },
    { name: "by2", label: "Then by", list: "stats-groupings" },
    { name: "by3", label: "And by", list: "stats-groupings" },
    { name: "tz", label: "Time zone" },
  ],
  [
    { name: "sum", label: "Sum", placeholder: "data.amount" },
    { name: "avg", label: "Average" },
    { name: "min", label: "Minimum" },
    { name: "max", label: "Maximum" },
  ],
  [
    { name: "percentile_of", label: "Percentiles of" },
    { name: "percentiles", label: "Ranks", placeholder: "50, 95, 99" },
    { name: "distinct", label: "Distinct values of" },
    { name: "order_by", label: "Order by", list: "stats-orders" },
    { name: "limit", label: "Limit" },
  ],
] as const;

type FieldName = (typeof FIELD_ROWS)[number][number]["name"];

/** What the form holds, as the URL has it. `latest` is empty unless its box is ticked. */
export type StatsForm = Readonly<Record<FieldName | "latest", string>>;

/** The parameters of the URL that hold the form. */
export const FORM_PARAMS: readonly (keyof StatsForm)[] = [
  ...FIELD_ROWS.flat().map(({ name }) => name),
  "latest",
];

/** Reads the form from a URL. If the URL has no time zone, the form gets the zone that the user has chosen. */
export function formOf(params: URLSearchParams): StatsForm {
  const form = Object.fromEntries(FORM_PARAMS.map((name) => [name, params.get(name) ?? ""])) as StatsForm;
  return tidied(form);
}

/** Trims the fields, and names the time zone, so that a URL with this form means the same in every browser. */
export function tidied(form: StatsForm): StatsForm {
  const trimmed = Object.fromEntries(FORM_PARAMS.map((name) => [name, form[name].trim()])) as StatsForm;
  return { ...trimmed, tz: trimmed.tz || (zone.get() === "utc" ? "UTC" : localTimeZone().id) };
}

/** What is wrong with the fields of a tidied form that hold numbers. The server checks the other fields. */
export function errorsOf({ percentiles, limit }: StatsForm): Partial<Record<FieldName, string>> {
  return {
    ...(percentiles !== "" && !parseRanks(percentiles) && { percentiles: "Use numbers from 0 to 100." }),
    ...(!/^(?:[1-9]\d{0,8})?$/.test(limit) && { limit: "Use a whole number above 0." }),
  };
}

/** The query of a tidied form. */
export function queryOf(form: StatsForm, filter: string): StatsQuery {
  return {
    filter,
    by: [form.by, form.by2, form.by3].filter((field) => field !== ""),
    timeZone: form.tz,
    sum: form.sum || undefined,
    avg: form.avg || undefined,
    min: form.min || undefined,
    max: form.max || undefined,
    percentileOf: form.percentile_of || undefined,
    percentiles: form.percentiles === "" ? undefined : (parseRanks(form.percentiles) ?? []),
    distinct: form.distinct || undefined,
    orderBy: form.order_by || undefined,
    limit: form.limit === "" ? undefined : Number(form.limit),
    latest: form.latest !== "",
  };
}
