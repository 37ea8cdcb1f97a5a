import { parseFilter } from "#core/filter/parse.ts";
import { type Segment } from "#core/filter/tree.ts";
import { attributeOf, type Event, Severity } from "#sdk/index.ts";
import { toMs } from "../lib/format.ts";
import { childrenOf, type Json, parseJson, textOf } from "../lib/json.ts";
import { href } from "../lib/url-state.ts";

/** An event in the table. It keeps only the payload values that are shown, to bound memory. */
export interface EventRow {
  readonly key: string;
  readonly event: Event;
  readonly data: ReadonlyMap<string, string>;
}

/** A note between the events of a live tail. */
export interface NoteRow {
  readonly key: string;
  readonly event?: undefined;
  readonly timeMs: number;
  readonly note: string;
}

/** A row of the table. */
export type Row = EventRow | NoteRow;

const SEVERITY_NAMES = new Map<Severity, string>(
  Object.entries(Severity)
    .filter(([, value]) => value !== Severity.UNSPECIFIED)
    .map(([name, value]) => [value, name]),
);

/** The columns that need the whole payload. */
export function dataColumns(columns: readonly string[]): string[] {
  return columns.filter((column) => /^data[.[]/.test(column));
}

/** Whether a row has what a column shows. It has only the payload values of the columns with which it was made. */
export function isLoaded({ data }: EventRow, column: string): boolean {
  return data.has(column) || dataColumns([column]).length === 0;
}

/** Returns a function that turns events into rows. Payload values are cut to `maxLength`. */
export function rowMaker(columns: readonly string[], maxLength = 200): (event: Event) => EventRow {
  const paths = dataColumns(columns).map((column) => [column, pathOf(column)] as const);
  // A slice would keep the whole string in memory, so it is cloned.
  const shorten = (text: string): string =>
    text.length > maxLength ? structuredClone(`${text.slice(0, maxLength)}…`) : text;
  return (event) => {
    const { cloudEvent, position } = event;
    const text = cloudEvent?.data.case === "textData" ? cloudEvent.data.value : undefined;
    const payload = paths.length > 0 && text !== undefined ? parseJson(text) : undefined;
    const data = new Map([["payload", shorten(text ?? event.dataPreview ?? "")]]);
    for (const [column, path] of paths) {
      const values = payload === undefined || path === undefined ? [] : valuesAt(payload, path);
      data.set(column, shorten(values.map(textOf).join(", ")));
    }
    if (cloudEvent) cloudEvent.data = { case: undefined };
    return { key: `${position?.partition}:${position?.offset}:${event.name}:${event.timeText}`, event, data };
  };
}

function pathOf(column: string): readonly Segment[] | undefined {
  const parsed = parseFilter(`${column}:*`);
  const field = parsed.ok && parsed.value?.kind === "present" ? parsed.value.field : undefined;
  return field?.kind === "data" ? field.path : undefined;
}

function valuesAt(value: Json, [segment, ...rest]: readonly Segment[]): Json[] {
  if (segment === undefined) return [value];
  const isWildcard = typeof segment !== "string" && typeof segment !== "number";
  return (childrenOf(value) ?? [])
    .filter(([key]) => (isWildcard ? typeof key === "number" : key === segment))
    .flatMap(([, child]) => valuesAt(child, rest));
}

/** Whether a text names a payload path or an extension, and so can be a column. */
export function isCustomColumn(text: string): boolean {
  return /^ext\.[a-z0-9]+$/.test(text) || pathOf(text) !== undefined;
}

/** The text of a cell, or "" if the event has no such value. */
export function cellText({ event, data }: EventRow, column: string): string {
  switch (column) {
    case "id":
    case "source":
    case "type":
      return event.cloudEvent?.[column] ?? "";
    case "severity":
      return SEVERITY_NAMES.get(event.severity) ?? "";
    case "tags":
      return event.tags.join(", ");
    case "partition":
    case "offset":
      return String(event.position?.[column] ?? "");
    case "time":
      return event.timeText;
    case "receive_time":
      return event.receiveTime ? new Date(toMs(event.receiveTime)).toISOString() : "";
    default:
      return data.get(column) ?? attributeOf(event.cloudEvent, column.replace(/^ext\./, "")) ?? "";
  }
}

/** When an event happened, or else when it was received, in milliseconds. */
export function timeOf({ cloudEvent, receiveTime }: Event): number {
  const time = cloudEvent?.attributes["time"]?.attr;
  return toMs(time?.case === "ceTimestamp" ? time.value : (receiveTime ?? 0));
}

/** The link to an event's page. */
export function eventHref({ name, cloudEvent }: Event): string {
  return href("/event", { name, time: attributeOf(cloudEvent, "time") });
}
