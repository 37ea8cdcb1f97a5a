import { escapeFormula } from "../../lib/frontend/csv.ts";
import { attributeOf, dataOf, type Event } from "../../sdk/index.ts";
import { escapeControls } from "../output/control-characters.ts";
import { toJsonLine } from "../output/event-json.ts";
import { isJsonType, jsonTextOf, textOf } from "../output/payload.ts";

const OPTIONAL_COLUMNS = ["subject", "datacontenttype", "dataschema"];
const COLUMNS = [
  "id",
  "source",
  "type",
  "time",
  ...OPTIONAL_COLUMNS,
  "extensions_json",
  "data",
  "data_base64",
];

/** The byte order mark makes Excel read the file as UTF-8. */
export const CSV_HEADER: string = `\ufeff${COLUMNS.join(",")}\r\n`;

/** Whether `line`, the event's exact form, has base64 where the readable form has text or JSON. */
export function hidesText(event: Event, line: string): boolean {
  const data = dataOf(event.cloudEvent);
  return data !== undefined && /"data_base64":"[^"]*"}\n$/.test(line) && textOf(data) !== undefined;
}

/** Formats an event as one line of JSON, with JSON data as a value and other text as a string. Numbers keep every digit. */
export function toReadableLine(event: Event): string {
  const { cloudEvent } = event;
  const data = dataOf(cloudEvent);
  const text = data && textOf(data);
  if (cloudEvent === undefined || data === undefined || text === undefined) return toJsonLine(event);
  const isJson = isJsonType(attributeOf(cloudEvent, "datacontenttype") ?? "application/json");
  const value =
    isJson && jsonTextOf(data) !== undefined
      ? text.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1")
      : JSON.stringify(text);
  const head = toJsonLine({ ...event, cloudEvent: { ...cloudEvent, data: { case: undefined } } });
  return `${head.slice(0, -"}\n".length)},"data":${escapeControls(value)}}\n`;
}

/** Formats an event as a row under CSV_HEADER. */
export function toCsvRow({ cloudEvent, timeText }: Event): string {
  if (cloudEvent === undefined) return "";
  const { id, source, type, attributes } = cloudEvent;
  const valueOf = (name: string): string => attributeOf(cloudEvent, name) ?? "";
  const extensions = Object.keys(attributes)
    .filter((name) => name !== "time" && !OPTIONAL_COLUMNS.includes(name))
    .toSorted()
    .map((name) => [name, valueOf(name)]);
  const data = dataOf(cloudEvent) ?? new Uint8Array();
  const text = textOf(data);
  // CSV cannot escape control characters, and a terminal would act on them.
  const isPrintable = text !== undefined && !/(?![\t\n\r])\p{Cc}/u.test(text);
  const cells = [
    id,
    source,
    type,
    timeText || valueOf("time"),
    ...OPTIONAL_COLUMNS.map(valueOf),
    extensions.length === 0 ? "" : JSON.stringify(Object.fromEntries(extensions)),
    ...(isPrintable ? [text, ""] : ["", data.toBase64()]),
  ];
  return `${cells.map(toCell).join(",")}\r\n`;
}

/** Formats a cell of CSV. A leading apostrophe keeps a spreadsheet from running the cell as a formula. */
export function toCell(value: string): string {
  const text = escapeFormula(value);
  return /[",;\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/u.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
