import { isUtf8 } from "node:buffer";

import { UsageError } from "../command/usage-error.ts";
import { isObject } from "../files/exact-json.ts";
import { parseHeader, parseRow, splitRow } from "./csv-row.ts";
import { parseJsonRecord } from "./json-record.ts";
import { invalid, type RecordContent } from "./record.ts";
import { type NextId } from "./rows/ids.ts";
import { interpretObject } from "./rows/object.ts";
import { isRowOptions, notationOf } from "./rows/options.ts";
import { tableFormat } from "./rows/table.ts";
import { type Notation, type RowOptions } from "./reading-options.ts";

type Entry = Readonly<Record<string, unknown>>;

/** What the command line says about the entries. */
export interface EntryContext {
  readonly notation: Notation;
  /** The options of --rows-as-data, which replace those in an entry. */
  readonly rows: RowOptions | undefined;
  readonly nextId: NextId;
}

/** Returns the record inside an entry of a refused file, or undefined for any other JSON. */
export function unwrapRefused(json: Buffer, context: EntryContext): RecordContent | undefined {
  const entry = parseEntry(json);
  if (entry === undefined) return undefined;
  // A line of a log may have a "record" and "violations" of its own.
  if (
    context.rows !== undefined &&
    !["line", "reason", "message", "violations"].every((name) => name in entry)
  )
    return undefined;
  const { record, header: text } = entry;
  if ("record_base64" in entry && record === undefined) {
    const advice =
      'The record is not UTF-8. Put its text in "record", or send the original file with --encoding.';
    return { parse: () => invalid(advice) };
  }
  if (typeof record !== "string") return undefined;
  if (context.rows !== undefined || "row" in entry) return unwrapRow(entry, record, context);

  const raw = Buffer.from(record);
  const { notation } = context;
  const header = typeof text === "string" ? parseHeader(text) : undefined;
  if (header === undefined) return { raw, parse: () => parseJsonRecord(raw, notation.timeZone) };
  return { raw, header: header.text, parse: () => parseRow(header, splitRow(record, header), notation) };
}

function parseEntry(json: Buffer): Entry | undefined {
  if (!json.includes('"violations"') || !isUtf8(json)) return undefined;
  try {
    const entry: unknown = JSON.parse(json.toString().trim());
    return isObject(entry) && entry["specversion"] === undefined ? entry : undefined;
  } catch {
    return undefined;
  }
}

function unwrapRow({ row, header: text }: Entry, record: string, context: EntryContext): RecordContent {
  const { id, options: saved } = isObject(row) ? row : {};
  let options = context.rows;
  if (options === undefined && isRowOptions(saved))
    options = { ...saved, ...notationOf(context.notation, saved) };
  if (options === undefined)
    return {
      parse: () => invalid('The options in "row" are invalid. Give them again, with --rows-as-data.'),
    };

  // A corrected row keeps its id. A new hash could be that of a stored row, and Weir would drop it as a duplicate.
  const nextId: NextId = typeof id === "string" ? () => id : context.nextId;
  const raw = Buffer.from(record);
  if (typeof text !== "string") return { raw, ...interpretObject(raw, options, nextId) };
  const format = tableFormat(options, nextId);
  const header = format.parseHeader(text);
  if (header === undefined) throw new UsageError(format.headerAdvice(text));
  return { raw, header: text, ...format.interpret(header, splitRow(record, header), raw) };
}
