import { isUtf8 } from "node:buffer";

import { UsageError } from "../command/usage-error.ts";
import { withoutControls } from "../output/control-characters.ts";
import {
  type Cells,
  type Header,
  isHeaderRow,
  parseHeader,
  parseRow,
  splitRow,
  UNCLOSED_QUOTE,
} from "./csv-row.ts";
import { type Line, readLines } from "./lines.ts";
import {
  ENCODING_ADVICE,
  type InputRecord,
  MAX_RECORD_BYTES,
  type RecordContent,
  ROWS_ADVICE,
} from "./record.ts";
import { type CellOptions } from "./reading-options.ts";

const MAX_TITLE_LINES = 20;
const MAX_SHOWN_CHARACTERS = 200;
/** At least three cells with text, which a title rarely has. */
const LOOKS_LIKE_ROW = /^(?:[^,;\t|]+[,;\t|]+){2}[^,;\t|]/;
const HEADER_ADVICE =
  "CSV needs a row of attribute names, including id, source, type and time, separated by commas, semicolons, tabs or |.";

/** What the columns of a table mean. */
export interface CsvFormat {
  /** Returns the header if the line is one, rather than a title. Throws a UsageError if the header is invalid. */
  parseHeader(text: string): Header | undefined;
  /** Whether a row below `current` is the header of another table, as in concatenated files. */
  isHeaderRow(cells: readonly string[], current: Header): boolean;
  /** Says what to do about a table that begins with this line, and has no header. */
  headerAdvice(firstRow: string): string;
  /** Must be called once for each row, in the order of the input. */
  interpret(header: Header, cells: Cells, raw: Buffer): RecordContent;
}

/** Reads a table whose columns are the attributes of events. */
export function attributesFormat(options: CellOptions): CsvFormat {
  return {
    parseHeader,
    isHeaderRow,
    headerAdvice: () => `${HEADER_ADVICE} ${ROWS_ADVICE}`,
    interpret: (header, cells) => ({ parse: () => parseRow(header, cells, options) }),
  };
}

/**
 * Yields one record per row, skipping empty rows, and reporting each line above the header to `onTitle`. Throws a
 * UsageError if there is no valid header.
 *
 * If quotes are unbalanced, the end of the row is unknown, so only its first line is rejected and parsing restarts on
 * the next. That way one stray quote cannot swallow the rest of the file.
 */
export async function* readCsv(
  input: AsyncIterable<Buffer>,
  format: CsvFormat,
  onTitle: (line: number) => void,
): AsyncGenerator<InputRecord> {
  const lines = readLines(input);
  let header = await findHeader(lines, format, onTitle);
  let open: Line[] = [];
  let bytes = 0;

  function* add(line: Line): Generator<InputRecord> {
    open.push(line);
    bytes += line.bytes.length + line.ending.length;
    if (line.isTruncated || bytes > MAX_RECORD_BYTES)
      return yield* reject("The row is longer than 16 MiB. Check for a missing quote.");
    if (!isUtf8(line.bytes)) return yield* reject(`The row is not UTF-8. ${ENCODING_ADVICE}`);
    const text = line.bytes.toString();
    const isContinued = open.length > 1;
    if (isContinued && !text.includes('"')) return;
    // A continued line starts inside a quoted cell.
    const step = splitRow(isContinued ? `"${text}` : text, header);
    if (step.error === UNCLOSED_QUOTE) return;
    if (step.error !== undefined) return yield* reject(step.error);
    const row = end();
    const split = isContinued ? splitRow(join(row).toString(), header) : step;
    if (!isContinued && step.cells.every((cell) => cell.trim() === "")) return;
    if (!isContinued && format.isHeaderRow(step.cells, header)) header = format.parseHeader(text) ?? header;
    else yield recordOf(row, header, split, format);
  }
  function* reject(error: string): Generator<InputRecord> {
    const [first, ...rest] = end();
    yield recordOf([first!], header, { error }, format);
    for (const line of rest) yield* add(line);
  }
  function end(): readonly Line[] {
    const ended = open;
    [open, bytes] = [[], 0];
    return ended;
  }

  for await (const line of lines) yield* add(line);
  while (open.length > 0) yield* reject(UNCLOSED_QUOTE);
}

async function findHeader(
  lines: AsyncIterator<Line>,
  format: CsvFormat,
  onTitle: (line: number) => void,
): Promise<Header> {
  const titles: number[] = [];
  /** The line that was probably meant as the header. */
  let firstRow = "";
  while (titles.length <= MAX_TITLE_LINES) {
    const next = await lines.next();
    if (next.done === true) break;
    const text = next.value.bytes.toString().replace(/^\ufeff/, "");
    const header = format.parseHeader(text);
    if (header !== undefined) {
      for (const title of titles) onTitle(title);
      return header;
    }
    if (!/^(sep=.|[\s,;|"]*)$/.test(text)) {
      if (titles.length === 0 || (!LOOKS_LIKE_ROW.test(firstRow) && LOOKS_LIKE_ROW.test(text)))
        firstRow = text;
      titles.push(next.value.number);
    }
  }
  if (titles.length === 0) throw new UsageError(`The input is empty. ${format.headerAdvice("")}`);
  const shown = withoutControls(JSON.stringify(firstRow.slice(0, MAX_SHOWN_CHARACTERS)));
  throw new UsageError(
    `No CSV header found: the table begins with ${shown}. ${format.headerAdvice(firstRow)}`,
  );
}

function recordOf(lines: readonly Line[], header: Header, cells: Cells, format: CsvFormat): InputRecord {
  const { number, position } = lines.at(-1)!;
  const raw = join(lines);
  return { line: number, raw, position, header: header.text, ...format.interpret(header, cells, raw) };
}

function join(lines: readonly Line[]): Buffer {
  return Buffer.concat(lines.flatMap(({ bytes, ending }) => [bytes, ending]).slice(0, -1));
}
