import { writeUtf8 } from "#core/encoding/utf8.ts";

import { since2000 } from "./binary-format.ts";

/** The binary COPY header: the signature, no flags, no header extension. */
const HEADER = Buffer.from("PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0", "latin1");
const NULL = -1;
const TEXT_OID = 25;
const INT4_OID = 23;
const JSONB_VERSION = 1;
const TYPICAL_ROW_BYTES = 1_280;

/** Writes a row's values in column order; undefined is NULL. Each method is named after a column type. */
export interface RowWriter {
  /** PostgreSQL's "char" type: one ASCII character. */
  char(value: string | undefined): void;
  int2(value: number | undefined): void;
  int4(value: number): void;
  int8(value: bigint): void;
  /** Microseconds since 1970. */
  timestamptz(value: bigint | undefined): void;
  text(value: string | undefined): void;
  bytea(value: Uint8Array | undefined): void;
  /** The text of a JSON value. */
  jsonb(value: string): void;
  texts(values: readonly string[]): void;
  int4s(values: readonly number[]): void;
}

/**
 * Encodes a complete binary COPY stream: header, rows and trailer.
 *
 * @param columns the number of values that `writeRow` writes per row.
 */
export function encodeCopy<T>(
  columns: number,
  rows: readonly T[],
  writeRow: (writer: RowWriter, row: T) => void,
): Buffer {
  let buffer = Buffer.allocUnsafe((rows.length + 1) * TYPICAL_ROW_BYTES);
  let view = viewOf(buffer);
  let at = HEADER.copy(buffer);

  function reserve(bytes: number): void {
    if (at + bytes <= buffer.length) return;
    const larger = Buffer.allocUnsafe(Math.max(buffer.length * 2, at + bytes));
    buffer.copy(larger, 0, 0, at);
    buffer = larger;
    view = viewOf(buffer);
  }
  function writeInt32(value: number): void {
    view.setInt32(at, value);
    at += 4;
  }
  function writeInt16(value: number): void {
    view.setInt16(at, value);
    at += 2;
  }
  /** Writes length-prefixed UTF-8. */
  function writeText(value: string): void {
    // A UTF-16 code unit takes at most three bytes.
    reserve(4 + value.length * 3);
    const end = writeUtf8(value, buffer, at + 4);
    view.setInt32(at, end - at - 4);
    at = end;
  }
  function writeNull(): void {
    reserve(4);
    writeInt32(NULL);
  }
  /** Writes the header of a one-dimensional array (array_send). `endArray` fills in its byte length. */
  function beginArray(oid: number, length: number): number {
    reserve(24);
    const start = at;
    at += 4;
    for (const word of length === 0 ? [0, 0, oid] : [1, 0, oid, length, 1]) writeInt32(word);
    return start;
  }
  const endArray = (start: number): void => view.setInt32(start, at - start - 4);

  const writer: RowWriter = {
    char(value) {
      if (value === undefined) writeNull();
      else writeText(value);
    },
    int2(value) {
      if (value === undefined) return writeNull();
      reserve(6);
      writeInt32(2);
      writeInt16(value);
    },
    int4(value) {
      reserve(8);
      writeInt32(4);
      writeInt32(value);
    },
    int8(value) {
      reserve(12);
      writeInt32(8);
      view.setBigInt64(at, value);
      at += 8;
    },
    timestamptz(value) {
      if (value === undefined) writeNull();
      else writer.int8(since2000(value));
    },
    text(value) {
      if (value === undefined) writeNull();
      else writeText(value);
    },
    bytea(value) {
      if (value === undefined) return writeNull();
      reserve(4 + value.byteLength);
      writeInt32(value.byteLength);
      buffer.set(value, at);
      at += value.byteLength;
    },
    jsonb(value) {
      reserve(5 + value.length * 3);
      const end = writeUtf8(value, buffer, at + 5);
      view.setInt32(at, end - at - 4);
      buffer[at + 4] = JSONB_VERSION;
      at = end;
    },
    texts(values) {
      const start = beginArray(TEXT_OID, values.length);
      for (const value of values) writeText(value);
      endArray(start);
    },
    int4s(values) {
      const start = beginArray(INT4_OID, values.length);
      reserve(8 * values.length);
      for (const value of values) {
        writeInt32(4);
        writeInt32(value);
      }
      endArray(start);
    },
  };
  for (const row of rows) {
    reserve(2);
    writeInt16(columns);
    writeRow(writer, row);
  }
  reserve(2);
  writeInt16(NULL);
  return buffer.subarray(0, at);
}

function viewOf(bytes: Buffer): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
