import type { LogPosition } from "../../sdk/index.ts";
import { type Timestamp, toDate } from "./time.ts";
import { withoutControls } from "../output/control-characters.ts";
import { toTable } from "../output/table.ts";

// Every value passes through here, so text from events and endpoints cannot control the terminal.

/** A labelled value. It is left out if the value is empty. */
export type Field = readonly [label: string, value: string | false | undefined];

/** Lays out one value per line, after its label. */
export function fields(all: readonly Field[]): string {
  const present = all.flatMap(([label, value]) => (value ? [[label, value] as const] : []));
  const width = Math.max(...present.map(([label]) => label.length));
  return present
    .map(([label, value]) => `${withoutControls(label).padEnd(width)}  ${withoutControls(value)}\n`)
    .join("");
}

/** Lays out a table, or says `ifEmpty`. A column is right-aligned unless its title ends with a space. */
export function table(
  titles: readonly string[],
  rows: readonly (readonly string[])[],
  ifEmpty: string,
): string {
  const cells = rows.map((row) => row.map(withoutControls));
  return `${rows.length === 0 ? ifEmpty : toTable(titles, cells).join("\n")}\n`;
}

/** Formats a time to the second, or returns "". */
export function time(timestamp: Timestamp | undefined): string {
  return timestamp === undefined ? "" : `${toDate(timestamp).toISOString().slice(0, -".000Z".length)}Z`;
}

/** Formats a log position as `weir where --at` takes it. */
export function formatPosition({ topic, partition, offset }: LogPosition): string {
  return `${topic}/${partition}/${offset}`;
}

/** The lower-case name of an enum value. A newer server may send values that have no name here. */
export function nameOf(values: Readonly<Record<string, number>>, value: number): string {
  const name = Object.keys(values).find((key) => values[key] === value);
  return name?.toLowerCase().replaceAll("_", "-") ?? String(value);
}

/** The lower-case names of an enum's values, as choices for an option. */
export function choicesOf(values: Readonly<Record<string, number>>): string[] {
  return Object.keys(values).flatMap((key) => (values[key]! > 0 ? key.toLowerCase() : []));
}

/** The enum value of one of `choicesOf(values)`. Without a choice, it is 0 (unspecified). */
export function valueOf<Values extends Readonly<Record<string, number>>>(
  values: Values,
  choice: string | undefined,
): Values[keyof Values] {
  return values[choice?.toUpperCase() ?? "UNSPECIFIED"] as Values[keyof Values];
}

const MAX_EXCERPT = 200;

/** The start of a response body or an error, on one line. */
export function excerpt(text: string): string {
  const line = text.trim().replace(/\s+/g, " ");
  return withoutControls(line.length > MAX_EXCERPT ? `${line.slice(0, MAX_EXCERPT)}…` : line);
}

/** Joins lines that may have text from files and events, for a terminal. */
export function toText(lines: readonly string[]): string {
  return lines.map((line) => `${withoutControls(line)}\n`).join("");
}
