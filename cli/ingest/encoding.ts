import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";
import { InvalidArgumentError } from "commander";

import { UsageError } from "../command/usage-error.ts";
import { ByteReader } from "./byte-reader.ts";

/** A control character other than white space among the first four. No JSON or CSV starts like that. */
const NOT_TEXT = /^.{0,3}[^\P{Cc}\s]/su;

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
 * byte affects only its record. Throws a UsageError if the input is not text, or if any other encoding is invalid.
 */
export async function* toUtf8(input: AsyncIterable<Buffer>, encoding = "utf-8"): AsyncGenerator<Buffer> {
  const reader = new ByteReader(input);
  await reader.peek(3);
  const name = getBOMEncoding(reader.bytes) ?? encoding;
  if (NOT_TEXT.test(new TextDecoder(name).decode(reader.bytes.subarray(0, 4))))
    throw new UsageError(
      `The input is not ${name} text. Save a workbook as CSV, unpack a compressed file, and save UTF-32 as UTF-8. ` +
        "For UTF-16 without a byte order mark, add --encoding utf-16le or --encoding utf-16be.",
    );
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
