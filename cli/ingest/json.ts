import { ByteReader, isLineEnd } from "./byte-reader.ts";
import { BYTE_ORDER_MARK } from "./json-record.ts";
import { type InputRecord, invalid, KEPT_BYTES, MAX_RECORD_BYTES, type RecordContent } from "./record.ts";

const codeOf = (character: string): number => character.charCodeAt(0);
const [OPEN_OBJECT, CLOSE_OBJECT, OPEN_ARRAY, CLOSE_ARRAY] = ["{", "}", "[", "]"].map(codeOf);
const [QUOTE, BACKSLASH, COMMA, COLON] = ['"', "\\", ",", ":"].map(codeOf);
const LIMIT = MAX_RECORD_BYTES + 1;
/** Limits how far a series of truncated lines is scanned as one object. */
const MAX_DEPTH_AT_LINE_END = 256;

const isNotBlank = (byte: number): boolean => byte !== 0x20 && byte !== 0x09;
const isNotSpace = (byte: number): boolean => isNotBlank(byte) && !isLineEnd(byte);

const TOO_LONG = invalid(
  "The record is longer than 16 MiB, or has no end. The rest of its line, including any other events on it, is not sent. Only the first 1,024 bytes are kept here.",
  "TOO_LARGE",
);
const UNCLOSED_ARRAY = invalid("The array has no closing bracket. The input may be truncated.");

/**
 * Yields the objects of a JSON input: one per line, indented, concatenated, or in arrays. After a syntax error, reading
 * continues on the next line that can start a record. Calls `interpret` once for each, in the order of the input.
 */
export async function* readJson(
  input: AsyncIterable<Buffer>,
  interpret: (raw: Buffer) => RecordContent,
): AsyncGenerator<InputRecord> {
  const reader = new ByteReader(input);
  const recordOf = (raw: Buffer, content: RecordContent): InputRecord => ({
    line: reader.line,
    raw,
    position: reader.position,
    ...content,
  });
  let isInArray = false;
  while ((await reader.peek(0)) !== undefined) {
    // A record includes the blanks around it, so that a record on its own line is that whole line.
    const start = await reader.find(isNotBlank, await markLength(reader), LIMIT);
    const first = await reader.peek(start);
    if (first === undefined || isLineEnd(first) || (isInArray && first === COMMA)) {
      reader.take(start + 1);
    } else if (isInArray ? first === CLOSE_ARRAY : await startsArray(reader, start)) {
      isInArray = !isInArray;
      reader.take(start + 1);
    } else {
      const end = first === OPEN_OBJECT ? await endOfObject(reader, start, isInArray) : undefined;
      const length = end ?? (await endOfMalformed(reader, start));
      if (length > MAX_RECORD_BYTES) {
        const kept = reader.take(KEPT_BYTES);
        reader.take(length - KEPT_BYTES);
        await reader.skipLine();
        yield recordOf(kept, { parse: () => TOO_LONG });
      } else {
        const raw = reader.take(length);
        yield recordOf(raw, interpret(raw));
      }
      // A malformed record runs to the end of its line, which may include the closing bracket.
      if (end === undefined && (await isAtEnd(reader, isInArray))) return;
    }
  }
  if (isInArray) yield recordOf(Buffer.alloc(0), { parse: () => UNCLOSED_ARRAY });
}

/** Concatenated files can each start with a byte order mark. */
async function markLength(reader: ByteReader): Promise<number> {
  if (reader.bytes[0] !== BYTE_ORDER_MARK[0]) return 0;
  await reader.peek(2);
  return reader.bytes.subarray(0, 3).equals(BYTE_ORDER_MARK) ? 3 : 0;
}

async function isAtEnd(reader: ByteReader, isInArray: boolean): Promise<boolean> {
  return isInArray && (await reader.peek(await reader.find(isNotSpace, 0, LIMIT))) === undefined;
}

/** Tells an array of events from a stray line such as "[INFO] started". */
async function startsArray(reader: ByteReader, start: number): Promise<boolean> {
  if (reader.bytes[start] !== OPEN_ARRAY) return false;
  const next = await reader.peek(await reader.find(isNotSpace, start + 1, LIMIT));
  return next === OPEN_OBJECT || next === CLOSE_ARRAY;
}

/** Returns the index after the object at `start`, or undefined if its brackets or quotes are unbalanced. */
async function endOfObject(
  reader: ByteReader,
  start: number,
  isInArray: boolean,
): Promise<number | undefined> {
  const open: number[] = [];
  let [isInString, isEscaped, previous] = [false, false, COLON];
  const isLastByte = (byte: number): boolean => {
    if (isLineEnd(byte)) return isInString || open.length > MAX_DEPTH_AT_LINE_END;
    if (isInString) {
      isInString = isEscaped || byte !== QUOTE;
      isEscaped = !isEscaped && byte === BACKSLASH;
      return false;
    }
    if (byte === QUOTE) isInString = true;
    else if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
      const isElement = open.at(-1) === OPEN_ARRAY && (previous === COMMA || previous === OPEN_ARRAY);
      if (previous !== COLON && !isElement) return true;
      open.push(byte);
    } else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) open.pop();
    if (isNotBlank(byte)) previous = byte;
    return open.length === 0;
  };
  const last = await reader.find(isLastByte, start, LIMIT);
  if (open.length > 0) return undefined;

  // If more members follow, a stray brace closed the object early, and the event would be incomplete.
  const end = await reader.find(isNotBlank, last + 1, LIMIT);
  if (!isInArray) {
    const next = await reader.peek(end);
    return next === undefined || isLineEnd(next) || next === OPEN_OBJECT ? end : undefined;
  }
  const isNotSeparator = (byte: number): boolean => isNotSpace(byte) && byte !== COMMA;
  const next = await reader.peek(await reader.find(isNotSeparator, end, LIMIT));
  return next === QUOTE || next === CLOSE_OBJECT ? undefined : end;
}

/**
 * Returns the index after a malformed record: its first line and the lines that visibly belong to it. This keeps an
 * object inside its data from being read as an event.
 */
async function endOfMalformed(reader: ByteReader, indent: number): Promise<number> {
  let end = await reader.find(isLineEnd, indent, LIMIT);
  if (reader.bytes[indent] !== OPEN_OBJECT) return end;
  while (end < LIMIT) {
    const text = await reader.find(isNotSpace, end, LIMIT);
    const first = await reader.peek(text);
    const column = columnOf(reader.bytes, text);
    if (first === undefined || (column <= indent && first !== QUOTE && first !== CLOSE_OBJECT)) break;
    end = await reader.find(isLineEnd, text, LIMIT);
  }
  return end;
}

function columnOf(bytes: Buffer, index: number): number {
  return index - 1 - bytes.subarray(0, index).findLastIndex(isLineEnd);
}
