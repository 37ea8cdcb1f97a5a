import { isUtf8 } from "node:buffer";

import { parseCloudEvent, type ParsedEvent } from "../../sdk/index.ts";
import { createCsvRow } from "./csv.ts";
import { type Line, MAX_RECORD_BYTES, readLines } from "./lines.ts";
import { UsageError } from "../command/usage-error.ts";

/** One record of the input, which may or may not be a valid event. */
export interface InputRecord {
  /** The number of its last line, starting at 1. */
  readonly line: number;
  /** The original bytes, truncated if the record is too long. */
  readonly raw: Buffer;
  /** The byte offset in the input just after this record. */
  readonly position: number;
  parse(): ParsedEvent;
}

/** The input format. */
export type Format = "ndjson" | "csv";

const ATTRIBUTE_NAME = /^[a-z0-9]+$/;
const NEWLINE = Buffer.from("\n");
const BYTE_ORDER_MARK = Buffer.from("\ufeff");

const TOO_LONG: ParsedEvent = invalid(
  "The line is longer than 16 MiB. Put one event on each line. Only the first 1,024 bytes are kept here.",
  "TOO_LARGE",
);

/**
 * Yields the records of an input. An invalid record never affects later ones. Throws a UsageError if a CSV input has no
 * valid header.
 */
export function readRecords(input: AsyncIterable<Buffer>, format: Format): AsyncIterable<InputRecord> {
  return format === "csv" ? readCsv(readLines(input)) : readNdjson(readLines(input));
}

/** One JSON CloudEvent per line. Blank lines are skipped. */
async function* readNdjson(lines: AsyncIterable<Line>): AsyncGenerator<InputRecord> {
  for await (const line of lines) {
    if (line.bytes.toString("latin1").trim() === "" && !line.isTruncated) continue;
    const record = recordOf([line], () => (line.isTruncated ? TOO_LONG : parseCloudEvent(record.raw)));
    yield record;
  }
}

/** A header of attribute names (and `data`), then one row per event. An empty cell is an absent attribute. */
async function* readCsv(lines: AsyncIterable<Line>): AsyncGenerator<InputRecord> {
  let names: readonly string[] | undefined;
  for await (const row of readRows(lines)) {
    if (names === undefined) names = headerOf(row);
    else {
      const columns = names;
      yield recordOf(row.lines, () => parseRow(columns, row));
    }
  }
  if (names === undefined)
    throw new UsageError("The input is empty. CSV must start with a row of attribute names.");
}

/** A row's cells, or its syntax error. */
interface Row {
  readonly lines: readonly Line[];
  readonly cells?: readonly string[];
  readonly error?: string;
}

/**
 * Yields CSV rows. If quotes are unbalanced, the end of the row is unknown, so only its first line is rejected and
 * parsing restarts on the next. That way one stray quote cannot swallow the rest of the file.
 */
async function* readRows(lines: AsyncIterable<Line>): AsyncGenerator<Row> {
  let open: Line[] = [];
  let row = createCsvRow();
  let bytes = 0;
  /** Ends the row and returns its lines. */
  const end = (): readonly Line[] => {
    const ended = open;
    [open, row, bytes] = [[], createCsvRow(), 0];
    return ended;
  };
  function* add(line: Line): Generator<Row> {
    if (open.length === 0 && withoutReturn(line.bytes).length === 0) return;
    open.push(line);
    bytes += line.bytes.length;
    if (line.isTruncated || bytes > MAX_RECORD_BYTES)
      yield* rejectRow("The row is longer than 16 MiB. Check for a missing quote.");
    else if (!isUtf8(line.bytes)) yield* rejectRow("The row is not UTF-8.");
    else {
      const { cells, error } = row.add(line.bytes.toString("utf8"));
      if (error !== undefined) yield* rejectRow(error);
      else if (cells !== undefined) yield { lines: end(), cells };
    }
  }
  function* rejectRow(error: string): Generator<Row> {
    const [first, ...rest] = end();
    yield { lines: [first!], error };
    for (const line of rest) yield* add(line);
  }
  let isFirst = true;
  for await (const line of lines) {
    yield* add(isFirst ? withoutBom(line) : line);
    isFirst = false;
  }
  while (open.length > 0) yield* rejectRow("A quoted cell has no closing quote.");
}

function recordOf(lines: readonly Line[], parse: () => ParsedEvent): InputRecord {
  const last = lines.at(-1)!;
  const bytes = lines.flatMap((line, index) => (index === 0 ? [line.bytes] : [NEWLINE, line.bytes]));
  const raw = withoutReturn(lines.length === 1 ? last.bytes : Buffer.concat(bytes));
  return { line: last.number, raw, position: last.position, parse };
}

function withoutReturn(bytes: Buffer): Buffer {
  return bytes.at(-1) === 0x0d ? bytes.subarray(0, -1) : bytes;
}

function withoutBom(line: Line): Line {
  const hasBom = line.bytes.subarray(0, BYTE_ORDER_MARK.length).equals(BYTE_ORDER_MARK);
  return hasBom ? { ...line, bytes: line.bytes.subarray(BYTE_ORDER_MARK.length) } : line;
}

function invalid(description: string, reason: "MALFORMED" | "TOO_LARGE" = "MALFORMED"): ParsedEvent {
  return { violations: [{ field: "", description, reason }] };
}

function headerOf({ cells = [], error }: Row): readonly string[] {
  if (error !== undefined) throw new UsageError(`Invalid CSV header: ${error}`);
  const invalidName = cells.find(
    (name, index) => !ATTRIBUTE_NAME.test(name) || cells.indexOf(name) !== index,
  );
  if (invalidName !== undefined) {
    throw new UsageError(
      `Invalid CSV header: found ${JSON.stringify(invalidName)}. Attribute names must be unique and contain only lower-case letters and digits.`,
    );
  }
  return cells;
}

function parseRow(names: readonly string[], { cells = [], error }: Row): ParsedEvent {
  if (error !== undefined) return invalid(error);
  if (cells.length !== names.length) {
    return invalid(`The row has ${String(cells.length)} cells, but the header has ${String(names.length)}.`);
  }
  const given = names
    .map((name, index) => [name, cells[index] ?? ""] as const)
    .filter(([, cell]) => cell !== "");
  const members = given.map(([name, cell]) =>
    // The payload is the cell's text, whatever the content type.
    name === "data" ? ["data_base64", Buffer.from(cell).toString("base64")] : [name, cell],
  );
  return parseCloudEvent(JSON.stringify({ specversion: "1.0", ...Object.fromEntries(members) }));
}
