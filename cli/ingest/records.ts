import { extname } from "node:path";

import { attributesFormat, readCsv } from "./csv.ts";
import { toUtf8 } from "./encoding.ts";
import { readJson } from "./json.ts";
import { parseJsonRecord } from "./json-record.ts";
import { type InputRecord, type RecordContent } from "./record.ts";
import { unwrapRefused } from "./refused-entry.ts";
import { createRowIds } from "./rows/ids.ts";
import { interpretObject } from "./rows/object.ts";
import { type RowFlags, rowOptionsOf } from "./rows/options.ts";
import { tableFormat } from "./rows/table.ts";

/** How to read an input. "ndjson" and "json" are the same format. */
export interface ReadOptions extends RowFlags {
  readonly format?: "ndjson" | "json" | "csv";
  readonly encoding?: string;
}

const REFUSED_FILE = /\.refused(-\d+)?\.ndjson$/;

/**
 * Yields the records of an input, whose name gives the default format. An invalid record never affects later ones.
 * Throws a UsageError if the input cannot be decoded, or is CSV without a valid header.
 */
export async function* readRecords(
  input: AsyncIterable<Buffer>,
  name: string,
  options: ReadOptions,
  onTitle: (line: number) => void,
): AsyncGenerator<InputRecord> {
  // A refused file is JSON in UTF-8, even if the command line that described its original is used again.
  const { format, encoding }: ReadOptions = REFUSED_FILE.test(name) ? {} : options;
  const { timeZone } = options;
  let [read, decoded] = [0, 0];
  const text = counted(
    toUtf8(
      counted(input, (bytes) => (read += bytes)),
      encoding,
    ),
    (bytes) => (decoded += bytes),
  );
  const isCsv = format === undefined ? /^\.[ct]sv$/i.test(extname(name)) : format === "csv";
  const rows = rowOptionsOf(options);
  using ids = createRowIds();
  const context = { notation: options, rows, nextId: ids.next };
  const interpretJson = (raw: Buffer): RecordContent => {
    const refused = unwrapRefused(raw, context);
    if (refused !== undefined) return refused;
    return rows ? interpretObject(raw, rows, ids.next) : { parse: () => parseJsonRecord(raw, timeZone) };
  };
  const csvFormat = rows ? tableFormat(rows, ids.next) : attributesFormat(options);
  for await (const record of isCsv ? readCsv(text, csvFormat, onTitle) : readJson(text, interpretJson)) {
    // Positions only drive the progress bar, so an estimate is enough for a converted input.
    const position = Math.round(record.position * (read / decoded));
    yield { ...record, position };
  }
}

async function* counted(chunks: AsyncIterable<Buffer>, add: (bytes: number) => void): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    add(chunk.length);
    yield chunk;
  }
}
