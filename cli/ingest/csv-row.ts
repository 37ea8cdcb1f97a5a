import { CsvError, parse } from "csv-parse/sync";

import { parseCloudEvent, type ParsedEvent } from "../../sdk/index.ts";
import { UsageError } from "../command/usage-error.ts";
import { jsonTextOf } from "../output/payload.ts";
import { plural } from "../output/progress.ts";
import { toRfc3339 } from "./time.ts";
import { invalid, invalidField, ROWS_ADVICE } from "./record.ts";
import { type CellOptions } from "./reading-options.ts";

interface Dialect {
  readonly delimiter: string;
  /** Whether spaces around cells are padding, as in "id, source". */
  readonly trim: boolean;
}

/** A CSV header, which also determines how its rows are split. */
export interface Header extends Dialect {
  readonly text: string;
  /** The name of each column. Among attributes, a column without a name has "". */
  readonly names: readonly string[];
}

/** A row's cells, or its syntax error. */
export type Cells =
  | { readonly cells: readonly string[]; readonly error?: undefined }
  | { readonly cells?: undefined; readonly error: string };

export const UNCLOSED_QUOTE = "A quoted cell has no closing quote.";

export const DELIMITERS: readonly string[] = [",", ";", "\t", "|"];
const REQUIRED = ["id", "source", "type"];
/** The attributes that tell events or their owners apart, so that rounding merges them. */
const IDENTIFIERS = ["id", "subject", "tenant", "partitionkey", "weiridempotencykey"];
/** More words count in an idempotency key, because the rows that share one are stored as one event. */
const MISSING_KEY = /^(null|none|nan|#?n\/?a|undefined)$/i;

/** A long number as a spreadsheet saves it, such as 1.23457E+11. */
export const ROUNDED_NUMBER: RegExp = /^\d([.,]\d+)?E\+\d+$/;

/** Splits one row. */
export function splitRow(text: string, { delimiter, trim }: Dialect): Cells {
  // Creating a parser costs far more than a row without quotes.
  if (!trim && !text.includes('"')) return { cells: text.split(delimiter) };
  try {
    const rows = parse(text, { delimiter, trim, record_delimiter: ["\r\n", "\n", "\r"] });
    return rows.length > 1 ? { error: "The record has more than one row." } : { cells: rows[0] ?? [] };
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    if (error.code === "CSV_QUOTE_NOT_CLOSED") return { error: UNCLOSED_QUOTE };
    return {
      error:
        error.code === "INVALID_OPENING_QUOTE"
          ? "An unquoted cell contains a quote. Enclose the cell in quotes, and double each quote inside it."
          : "Unexpected text after a cell's closing quote. Double each quote inside the cell.",
    };
  }
}

/** Returns the header if the line is one, rather than a title. Throws a UsageError if a column's name is invalid. */
export function parseHeader(text: string): Header | undefined {
  for (const delimiter of DELIMITERS) {
    const trim = text.includes(`${delimiter} `);
    const { cells = [] } = splitRow(text, { delimiter, trim });
    const names = cells.map(nameOf);
    if (names.filter((name) => REQUIRED.includes(name)).length < 2 && text !== "id") continue;
    if (names.includes("extensions_json")) {
      throw new UsageError(
        "CSV from weir export cannot be sent, because its cells are escaped for spreadsheets. Export without --format.",
      );
    }
    const wrong = names.findIndex(
      (name, index) => name !== "" && (!/^[a-z0-9]+$/.test(name) || names.indexOf(name) !== index),
    );
    if (wrong < 0) return { text, names, delimiter, trim };
    throw new UsageError(
      `Invalid CSV header: found ${JSON.stringify(cells[wrong])}. Attribute names must be unique and contain only letters and digits. ${ROWS_ADVICE}`,
    );
  }
  return undefined;
}

/** Whether a row is the header of another table, as in concatenated files. */
export function isHeaderRow(cells: readonly string[]): boolean {
  return REQUIRED.every((name) => cells.some((cell) => nameOf(cell) === name));
}

/** Converts a row to an event. An empty cell, or one with \N, is an absent attribute. */
export function parseRow({ names }: Header, { cells, error }: Cells, options: CellOptions): ParsedEvent {
  if (error !== undefined) return invalid(error);
  if (cells.length > names.length || names.slice(cells.length).some((name) => name !== ""))
    return invalid(
      `The row has ${plural(cells.length, "cell")}, but the header has ${String(names.length)}.`,
    );
  const members = new Map([["specversion", "1.0"]]);
  let data: Buffer | undefined;
  for (const [index, cell] of cells.entries()) {
    const name = names[index]!;
    if (cell === "" || cell === "\\N" || cell === options.null) continue;
    if (name === "") return invalid(`Column ${String(index + 1)} has a value, but no name in the header.`);
    const doubt = doubtAbout(name, cell, options);
    if (doubt !== undefined) return invalidField(name, doubt);
    if (name === "time") {
      const result = toRfc3339(cell, options.timeZone);
      if ("error" in result) return invalidField(name, result.error);
      members.set(name, result.time);
    } else if (name === "data") data = Buffer.from(cell);
    else members.set(name, cell);
  }
  if (data !== undefined) {
    // The payload is the cell's text, whatever the content type. As in a JSON file, JSON needs none.
    members.set("data_base64", data.toString("base64"));
    if (!members.has("datacontenttype") && jsonTextOf(data) !== undefined)
      members.set("datacontenttype", "application/json");
  }
  return parseCloudEvent(JSON.stringify(Object.fromEntries(members)));
}

/** Says why a cell may not hold the value that was meant, and what to do. */
function doubtAbout(name: string, cell: string, options: CellOptions): string | undefined {
  if (IDENTIFIERS.includes(name) && ROUNDED_NUMBER.test(cell))
    return `${cell} is a number that a spreadsheet has rounded. Export the column as text. If it is the real value, send the event as JSON.`;
  const mayBeMissing =
    name === "weiridempotencykey"
      ? options.null !== "" && MISSING_KEY.test(cell)
      : options.null === undefined && (cell === "NULL" || (cell === "null" && name !== "data"));
  return mayBeMissing
    ? `${cell} may be text or a missing value. Add --null '${cell}' if it is a missing value, or --null '' if it is text.`
    : undefined;
}

/** `trim` also removes a byte order mark. */
function nameOf(cell: string): string {
  return cell.trim().toLowerCase();
}
