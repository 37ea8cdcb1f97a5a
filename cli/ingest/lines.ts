/** One line of the input. */
export interface Line {
  /** Starts at 1. */
  readonly number: number;
  /** Without the newline. If the line is truncated, only its first bytes. */
  readonly bytes: Buffer;
  /** Whether the line exceeds MAX_RECORD_BYTES. */
  readonly isTruncated: boolean;
  /** The byte offset in the input just after this line. */
  readonly position: number;
}

/** The most that is held in memory for one line or multi-line record. Weir's event size limit is far lower. */
export const MAX_RECORD_BYTES: number = 16 * 1024 * 1024;
/** How much of an oversized line is kept. */
const KEPT_BYTES = 1024;
const NEWLINE = 0x0a;

/** Splits the input at "\n", keeping any "\r". Text after the last newline is a line unless it is empty. */
export async function* readLines(input: AsyncIterable<Buffer>): AsyncGenerator<Line> {
  let [number, position] = [0, 0];
  // The parts of a line that spans chunks.
  let parts: Buffer[] = [];
  let [held, isTruncated] = [0, false];
  const add = (part: Buffer): void => {
    position += part.length;
    if (isTruncated) return;
    parts.push(part);
    held += part.length;
    if (held <= MAX_RECORD_BYTES) return;
    isTruncated = true;
    parts = [Buffer.from(Buffer.concat(parts).subarray(0, KEPT_BYTES))];
  };
  const end = (): Line => {
    number += 1;
    const line = { number, bytes: Buffer.concat(parts), isTruncated, position };
    [parts, held, isTruncated] = [[], 0, false];
    return line;
  };
  for await (const chunk of input) {
    let start = 0;
    for (let at = chunk.indexOf(NEWLINE); at >= 0; at = chunk.indexOf(NEWLINE, start)) {
      add(chunk.subarray(start, at));
      position += 1;
      yield end();
      start = at + 1;
    }
    add(chunk.subarray(start));
  }
  if (held > 0) yield end();
}
