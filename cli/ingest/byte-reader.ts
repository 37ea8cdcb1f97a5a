export const LF = 0x0a;
export const CR = 0x0d;

/** Looks ahead in a byte stream, and counts the lines that it consumes. A line ends with LF, CRLF or CR. */
export class ByteReader {
  /** The bytes that are read but not yet consumed. */
  bytes: Buffer = Buffer.alloc(0);
  /** The number of the line on which `bytes` starts. */
  line = 1;
  /** How many bytes are consumed. */
  position = 0;
  readonly #chunks: AsyncIterator<Buffer>;
  #isAfterReturn = false;

  constructor(input: AsyncIterable<Buffer>) {
    this.#chunks = input[Symbol.asyncIterator]();
  }

  /** Returns the byte at an index of `bytes`, reading more if needed, or undefined at the end of the input. */
  async peek(index: number): Promise<number | undefined> {
    while (index >= this.bytes.length) {
      const next = await this.#chunks.next();
      if (next.done === true) return undefined;
      this.bytes = this.bytes.length === 0 ? next.value : Buffer.concat([this.bytes, next.value]);
    }
    return this.bytes[index];
  }

  /** Returns the index of the first byte from `from` on that matches, or of the end of the input, or `limit`. */
  async find(matches: (byte: number) => boolean, from: number, limit: number): Promise<number> {
    let at = from;
    do {
      const { bytes } = this;
      for (const end = Math.min(bytes.length, limit); at < end; at++) if (matches(bytes[at]!)) return at;
    } while (at < limit && (await this.peek(at)) !== undefined);
    return at;
  }

  /** Consumes bytes and returns a copy, so that a record does not keep a whole chunk in memory. */
  take(count: number): Buffer {
    const taken = Buffer.from(this.bytes.subarray(0, count));
    for (let at = 0; at < taken.length; at++) {
      const byte = taken[at];
      if (byte === CR || (byte === LF && !this.#isAfterReturn)) this.line += 1;
      this.#isAfterReturn = byte === CR;
    }
    this.bytes = this.bytes.subarray(taken.length);
    this.position += taken.length;
    return taken;
  }

  /** Consumes the rest of the line, however long, but not its ending. */
  async skipLine(): Promise<void> {
    for (let byte = await this.peek(0); byte !== undefined && !isLineEnd(byte); byte = await this.peek(0))
      this.take(await this.find(isLineEnd, 0, this.bytes.length));
  }
}

export function isLineEnd(byte: number): boolean {
  return byte === LF || byte === CR;
}
