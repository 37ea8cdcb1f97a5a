// How events.row_group holds an attribute: for each event two bytes, 0 where it has none, else one more than the place of its value among the
// values; then these in UTF-8, parted by U+0000, which no text of PostgreSQL has. Numbers begin with their lowest byte, as on every
// processor that Node.js has a build for, so that they are read as they are.

/** Events of a group at most: places and codes have two bytes. */
export const MAX_EVENTS = 8_192;

/** Characters of a value at most: a column with a longer one is left out, as the memory that it takes must have a bound. */
const MAX_LENGTH = 256;

/** SQL: a text as {@link createColumn} takes it, however long it is. */
export function boundedText(expression: string): string {
  return `left(${expression}, ${MAX_LENGTH + 1})`;
}

/** SQL: the tags of an event as one value; they have no commas. */
export const TAGS_TEXT = "case when cardinality(tags) > 0 then array_to_string(tags, ',') end";

/** An attribute of some events. */
export interface StoredColumn {
  /** Of each event: 0 for none, else one more than the place of its value. */
  readonly codes: Uint16Array;
  /** Each once. */
  readonly values: readonly string[];
}

/** The column of some {@link boundedText}s, of up to 65,535 events; undefined where one is too long. */
export function createColumn(values: readonly (string | null)[]): StoredColumn | undefined {
  if (values.some((value) => value !== null && value.length > MAX_LENGTH)) return undefined;
  const codes = new Uint16Array(values.length);
  const codeByValue = new Map<string, number>();
  for (const [index, value] of values.entries()) {
    if (value === null) continue;
    let code = codeByValue.get(value);
    if (code === undefined) codeByValue.set(value, (code = codeByValue.size + 1));
    codes[index] = code;
  }
  return { codes, values: [...codeByValue.keys()] };
}

/** A column as it is stored. */
export function encodeColumn({ codes, values }: StoredColumn): Buffer {
  return Buffer.concat([bytesOf(codes), Buffer.from(values.join("\0"))]);
}

/** A stored column of so many events. */
export function decodeColumn(bytes: Buffer, events: number): StoredColumn {
  const text = bytes.toString("utf8", 2 * events);
  return { codes: toUint16s(bytes.subarray(0, 2 * events)), values: text.split("\0") };
}

/** Numbers of two bytes as they are stored. */
export function bytesOf(numbers: Uint16Array | Float64Array): Buffer {
  return Buffer.from(numbers.buffer, numbers.byteOffset, numbers.byteLength);
}

/** Stored numbers of two bytes. They are copied: where PostgreSQL's answer has them, they need not begin at an even place. */
export function toUint16s(bytes: Buffer): Uint16Array {
  return new Uint16Array(new Uint8Array(bytes).buffer);
}

/** Stored numbers of eight bytes. */
export function toFloat64s(bytes: Buffer): Float64Array {
  return new Float64Array(new Uint8Array(bytes).buffer);
}
