import { isUtf8 } from "node:buffer";
import { extname } from "node:path";

import { readCsv } from "./csv.ts";
import { type CellOptions, parseHeader, parseRow, splitRow } from "./csv-row.ts";
import { toUtf8 } from "./encoding.ts";
import { readJson } from "./json.ts";
import { parseJsonRecord } from "./json-record.ts";
import { type InputRecord, invalid } from "./record.ts";

/** How to read an input. "ndjson" and "json" are the same format. */
export interface ReadOptions extends CellOptions {
  readonly format?: "ndjson" | "json" | "csv";
  readonly encoding?: string;
}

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
  const { format, encoding, timeZone } = options;
  let [read, decoded] = [0, 0];
  const text = counted(
    toUtf8(
      counted(input, (bytes) => (read += bytes)),
      encoding,
    ),
    (bytes) => (decoded += bytes),
  );
  const isCsv = format === undefined ? /^\.[ct]sv$/i.test(extname(name)) : format === "csv";
  for await (const record of isCsv ? readCsv(text, options, onTitle) : readJson(text, timeZone)) {
    // Positions only drive the progress bar, so an estimate is enough for a converted input.
    const position = Math.round(record.position * (read / decoded));
    yield { ...record, ...(isCsv ? undefined : unwrapRefused(record.raw, options)), position };
  }
}

async function* counted(chunks: AsyncIterable<Buffer>, add: (bytes: number) => void): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    add(chunk.length);
    yield chunk;
  }
}

/** Returns the record inside an entry of a refused file, or undefined for any other JSON. */
function unwrapRefused(
  json: Buffer,
  options: CellOptions,
): Pick<InputRecord, "raw" | "header" | "parse"> | undefined {
  if (!json.includes('"violations"') || !isUtf8(json)) return undefined;
  let entry: Readonly<Record<string, unknown>>;
  try {
    entry = { ...(JSON.parse(json.toString().trim()) as object) };
  } catch {
    return undefined;
  }
  const { specversion, record, header: text } = entry;
  if (specversion !== undefined) return undefined;
  if ("record_base64" in entry && record === undefined) {
    const advice =
      'The record is not UTF-8. Put its text in "record", or send the original file with --encoding.';
    return { raw: json, parse: () => invalid(advice) };
  }
  if (typeof record !== "string") return undefined;
  const raw = Buffer.from(record);
  const header = typeof text === "string" ? parseHeader(text) : undefined;
  if (header === undefined) return { raw, parse: () => parseJsonRecord(raw, options.timeZone) };
  return { raw, header: header.text, parse: () => parseRow(header, splitRow(record, header), options) };
}
