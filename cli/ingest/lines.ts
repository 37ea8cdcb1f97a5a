import { ByteReader, CR, isLineEnd, LF } from "./byte-reader.ts";
import { KEPT_BYTES, MAX_RECORD_BYTES } from "./record.ts";

/** One line of the input. */
export interface Line {
  /** Starts at 1. */
  readonly number: number;
  /** Without the ending. If the line is truncated, only its first bytes. */
  readonly bytes: Buffer;
  /** LF, CRLF, CR, or nothing at the end of the input. */
  readonly ending: Buffer;
  /** Whether the line exceeds MAX_RECORD_BYTES. */
  readonly isTruncated: boolean;
  /** The byte offset in the input just after this line. */
  readonly position: number;
}

/** Splits the input into lines. Text after the last line ending is a line unless it is empty. */
export async function* readLines(input: AsyncIterable<Buffer>): AsyncGenerator<Line> {
  const reader = new ByteReader(input);
  while ((await reader.peek(0)) !== undefined) {
    const number = reader.line;
    const length = await reader.find(isLineEnd, 0, MAX_RECORD_BYTES + 1);
    const isTruncated = length > MAX_RECORD_BYTES;
    const bytes = reader.take(isTruncated ? KEPT_BYTES : length);
    if (isTruncated) await reader.skipLine();
    const ending = reader.take((await reader.peek(0)) === CR && (await reader.peek(1)) === LF ? 2 : 1);
    yield { number, bytes, ending, isTruncated, position: reader.position };
  }
}
