/** The row's cells or a syntax error. It has neither while a quoted cell continues on the next line. */
export interface CsvStep {
  readonly cells?: readonly string[];
  readonly error?: string;
}

/** Parses one CSV row (RFC 4180) line by line. Lines may end with "\n" or "\r\n". */
export interface CsvRow {
  /** Adds the next line, without its "\n". */
  add(line: string): CsvStep;
}

/** Starts a new row. */
export function createCsvRow(): CsvRow {
  const cells: string[] = [];
  /** The text so far of an unclosed quoted cell. */
  let quoted: string | undefined;

  return {
    add(line) {
      let at = 0;
      if (quoted !== undefined) quoted += "\n";
      for (;;) {
        if (quoted === undefined) {
          if (line[at] === '"') {
            quoted = "";
            at += 1;
            continue;
          }
          const comma = line.indexOf(",", at);
          const cell = withoutReturn(comma < 0 ? line.slice(at) : line.slice(at, comma), comma < 0);
          if (cell.includes('"')) return { error: ERRORS.inside };
          cells.push(cell);
          if (comma < 0) return { cells };
          at = comma + 1;
          continue;
        }
        const quote = line.indexOf('"', at);
        if (quote < 0) {
          quoted += line.slice(at);
          return {};
        }
        quoted += line.slice(at, quote);
        at = quote + 1;
        if (line[at] === '"') {
          quoted += '"';
          at += 1;
          continue;
        }
        cells.push(quoted);
        quoted = undefined;
        if (at === line.length || line.slice(at) === "\r") return { cells };
        if (line[at] !== ",") return { error: ERRORS.afterQuote };
        at += 1;
      }
    },
  };
}

const ERRORS = {
  inside: "An unquoted cell contains a quote. Enclose the cell in quotes, and double each quote inside it.",
  afterQuote: "Unexpected text after a cell's closing quote. Double each quote inside the cell.",
};

function withoutReturn(cell: string, isLast: boolean): string {
  return isLast && cell.endsWith("\r") ? cell.slice(0, -1) : cell;
}
