import { InvalidArgumentError } from "commander";

import { detectEncoding } from "../command/text.ts";
import { UsageError } from "../command/usage-error.ts";
import { ByteReader } from "./byte-reader.ts";

/** Inputs that are not text, by their first bytes in hexadecimal. */
const ARCHIVES = [
  { pattern: /^(504b0304|d0cf11e0)/, error: "The input is a workbook or a ZIP archive. Save it as CSV." },
  { pattern: /^1f8b/, error: "The input is compressed. Use: gunzip -c FILE | weir send -" },
];

/** Parses the value of --encoding into the encoding's standard name. */
export function encodingName(label: string): string {
  try {
    return new TextDecoder(label).encoding;
  } catch {
    throw new InvalidArgumentError("Use an encoding such as utf-8, utf-16le, windows-1252 or shift_jis.");
  }
}

/**
 * Converts the input to UTF-8. A byte order mark overrides `encoding`. UTF-8 passes through unchecked, so that an invalid
 * byte affects only its record. Throws a UsageError if any other input cannot be decoded.
 */
export async function* toUtf8(input: AsyncIterable<Buffer>, encoding?: string): AsyncGenerator<Buffer> {
  const reader = new ByteReader(input);
  await reader.peek(3);
  const name = detect(reader.bytes.subarray(0, 4), encoding);
  const decoder = new TextDecoder(name, { fatal: true });
  const decode = (chunk: Buffer, stream: boolean): Buffer => {
    try {
      return name === "utf-8" ? chunk : Buffer.from(decoder.decode(chunk, { stream }));
    } catch {
      throw new UsageError(`The input is not valid ${name}. Check --encoding, or save the file as UTF-8.`);
    }
  };
  while ((await reader.peek(0)) !== undefined) yield decode(reader.take(reader.bytes.length), true);
  yield decode(Buffer.alloc(0), false);
}

function detect(start: Buffer, given: string | undefined): string {
  const archive = ARCHIVES.find(({ pattern }) => pattern.test(start.toString("hex")));
  if (archive !== undefined) throw new UsageError(archive.error);
  const { encoding, isMarked } = detectEncoding(start);
  if (encoding === "utf-32") throw new UsageError("The input is UTF-32. Save it as UTF-8.");
  if (isMarked) return encoding;
  if (given !== undefined || encoding === "utf-8") return given ?? encoding;
  throw new UsageError(`The input looks like UTF-16 without a byte order mark. Add --encoding ${encoding}.`);
}
