import { type ParsedEvent } from "../../../sdk/index.ts";
import { UsageError } from "../../command/usage-error.ts";
import { withoutControls } from "../../output/control-characters.ts";
import { plural } from "../../output/progress.ts";
import { type CsvFormat } from "../csv.ts";
import { type Cells, DELIMITERS, type Header, ROUNDED_NUMBER, splitRow, UNCLOSED_QUOTE } from "../csv-row.ts";
import { ENCODING_ADVICE, invalid, invalidField } from "../record.ts";
import { toEvent } from "./event.ts";
import { type NextId } from "./ids.ts";
import { toJsonNumber } from "./number.ts";
import { type RowOptions } from "../reading-options.ts";

const MAX_SHOWN_CHARACTERS = 500;

/** Reads a table whose rows are payloads. Its header is the first line that has the column of --time-from. */
export function tableFormat(options: RowOptions, nextId: NextId): CsvFormat {
  const { timeFrom } = options;
  return {
    parseHeader: (text) => parseHeader(text, options),
    isHeaderRow(cells, { names }) {
      if (!cells.some((cell) => cell.trim() === timeFrom)) return false;
      // The column's name can also be an ordinary value of another column.
      const isSameColumn = cells[names.indexOf(timeFrom)]?.trim() === timeFrom;
      return isSameColumn || cells.every((cell, index) => names.includes(nameOf(cell, index)));
    },
    headerAdvice(firstRow) {
      if (firstRow.includes("\ufffd")) return `The header is not UTF-8. ${ENCODING_ADVICE}`;
      const isWrapped = DELIMITERS.some(
        (delimiter) => splitRow(firstRow, { delimiter, trim: false }).error === UNCLOSED_QUOTE,
      );
      if (isWrapped) return `${UNCLOSED_QUOTE} The name of a column cannot contain a line break.`;
      return `The header must have the column ${shown(timeFrom)} that --time-from names, in the same case. Columns are separated by commas, semicolons, tabs or |.`;
    },
    interpret(header, cells, raw) {
      const content = (): string | Buffer => canonicalRow(header, cells) ?? raw;
      const id = options.idFrom === undefined ? nextId(options.type, content()) : undefined;
      return { row: { id, options }, parse: () => parseRow(header, cells, id, options) };
    },
  };
}

function parseHeader(text: string, options: RowOptions): Header | undefined {
  const unquoted = text.replaceAll(/"[^"]*"/g, '""');
  const candidates = DELIMITERS.map((delimiter): Header => {
    const trim = unquoted.includes(`${delimiter} `);
    const { cells = [] } = splitRow(text, { delimiter, trim });
    return { text, names: cells.map(nameOf), delimiter, trim };
  });
  const [header] = candidates
    .filter(({ names }) => names.includes(options.timeFrom))
    .toSorted((a, b) => b.names.length - a.names.length);
  if (header === undefined) return undefined;

  const { names } = header;
  if (text.includes("\ufffd")) throw new UsageError(`The header is not UTF-8. ${ENCODING_ADVICE}`);
  const seen = new Set<string>();
  for (const name of names) {
    if (seen.has(name))
      throw new UsageError(`The header has the column ${shown(name)} twice. Rename one of them.`);
    seen.add(name);
  }
  const { idFrom, subjectFrom, severityFrom, numbers = [] } = options;
  const missing = [idFrom, subjectFrom, severityFrom, ...numbers].find(
    (name) => name !== undefined && !seen.has(name),
  );
  if (missing !== undefined)
    throw new UsageError(`The table has no column ${shown(missing)}. Its header is ${shown(text)}.`);
  return header;
}

/** A column without a name, such as the index that pandas writes, is named after its position. */
function nameOf(cell: string, index: number): string {
  return cell.trim() || `column${String(index + 1)}`;
}

function shown(text: string): string {
  return withoutControls(JSON.stringify(text.slice(0, MAX_SHOWN_CHARACTERS)));
}

function isEmpty(cell: string): boolean {
  return cell === "" || cell === "\\N";
}

/**
 * The row's values in a form that does not depend on how the table was saved, or undefined for a malformed row. Nor does
 * it depend on an option such as --numbers, so that sending a table with other options cannot store its rows twice.
 */
function canonicalRow({ names }: Header, { cells }: Cells): string | undefined {
  if (cells === undefined || cells.length > names.length) return undefined;
  const pairs = cells.flatMap((cell, index) =>
    isEmpty(cell) ? [] : [JSON.stringify([names[index], cell.replaceAll(/\r\n?/g, "\n")])],
  );
  return pairs.toSorted().join(",");
}

function parseRow(
  { names, delimiter }: Header,
  { cells, error }: Cells,
  defaultId: string | undefined,
  options: RowOptions,
): ParsedEvent {
  if (error !== undefined) return invalid(error);
  const lacksNamedCell = names.some((name, index) => index >= cells.length && name !== nameOf("", index));
  if (cells.length > names.length || lacksNamedCell)
    return invalid(
      `The row has ${plural(cells.length, "cell")}, but the header has ${String(names.length)}.`,
    );

  const values = new Map<string, string>();
  const members: string[] = [];
  for (const [index, cell] of cells.entries()) {
    const name = names[index]!;
    const isNumber = options.numbers?.includes(name) === true;
    if (isEmpty(isNumber ? cell.trim() : cell) || cell === options.null) continue;
    const doubt =
      name === options.idFrom || name === options.subjectFrom ? doubtAbout(cell, options) : undefined;
    if (doubt !== undefined) return invalidField(name, doubt);
    let json = JSON.stringify(cell);
    if (isNumber) {
      const result = toJsonNumber(cell, options.decimalMark, delimiter);
      if ("error" in result) return invalidField(name, result.error);
      json = result.number;
    }
    values.set(name, cell);
    members.push(`${JSON.stringify(name)}:${json}`);
  }
  return toEvent({ json: `{${members.join(",")}}`, textOf: (name) => values.get(name) }, defaultId, options);
}

/** Says why an id or a subject may not be the one that was meant, and what to do. */
function doubtAbout(cell: string, options: RowOptions): string | undefined {
  if (ROUNDED_NUMBER.test(cell))
    return `${cell} is a number that a spreadsheet has rounded. Export the column as text.`;
  if (options.null === undefined && (cell === "NULL" || cell === "null"))
    return `${cell} may be text or a missing value. Add --null '${cell}' if it is a missing value, or --null '' if it is text.`;
  return undefined;
}
