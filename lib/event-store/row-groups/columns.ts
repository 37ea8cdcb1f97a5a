// The format of an attribute in events.row_group: a two-byte code per event, then the distinct values. A code is 0 for
// no value, or else the value's index plus one. The values are UTF-8, separated by U+0000.
// Numbers are little-endian, so typed arrays read them without conversion.

/** The maximum number of events in a group. Row indexes and codes must fit in two bytes. */
export const MAX_EVENTS = 8_192;

/** The maximum characters per value, which limits memory. A column with a longer value is omitted. */
const MAX_LENGTH = 256;

/** SQL: truncates a text to one character over the limit, so that {@link createColumn} still detects long values. */
export function boundedText(expression: string): string {
  return `left(${expression}, ${MAX_LENGTH + 1})`;
}

/** SQL: an event's tags as one value. Tags never contain commas. */
export const TAGS_TEXT = "case when cardinality(tags) > 0 then array_to_string(tags, ',') end";

/** One attribute of a group's events, dictionary-encoded. */
export interface StoredColumn {
  /** Per event: 0 for no value, or else the value's index plus one. */
  readonly codes: Uint16Array;
  /** The distinct values. */
  readonly values: readonly string[];
}

/** Encodes up to 65,535 values; undefined if one is too long, or has a character that the format cannot hold. */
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
  const distinct = [...codeByValue.keys()];
  // OpenSearch stores such values, although PostgreSQL does not.
  if (distinct.some((value) => value.includes("\0") || !value.isWellFormed())) return undefined;
  return { codes, values: distinct };
}

/** Serializes a column for storage. */
export function encodeColumn({ codes, values }: StoredColumn): Buffer {
  return Buffer.concat([bytesOf(codes), Buffer.from(values.join("\0"))]);
}

/** Deserializes a column with `events` rows. */
export function decodeColumn(bytes: Buffer, events: number): StoredColumn {
  const text = bytes.toString("utf8", 2 * events);
  return { codes: toUint16s(bytes.subarray(0, 2 * events)), values: text.split("\0") };
}

/** The rows of a serialized column whose value contains `text` and matches. It decodes only values with that text. */
export function findRows(
  bytes: Buffer,
  events: number,
  text: string,
  matches: (value: string) => boolean,
): readonly number[] {
  const isWanted = new Uint8Array(events + 1);
  let [start, code] = [2 * events, 1];
  for (
    let hit = bytes.indexOf(text, start);
    hit >= 0 && start <= bytes.length;
    hit = bytes.indexOf(text, start)
  ) {
    let end = start;
    for (; end < hit || (end < bytes.length && bytes[end] !== 0); end += 1)
      if (bytes[end] === 0) [start, code] = [end + 1, code + 1];
    if (matches(bytes.toString("utf8", start, end))) isWanted[code] = 1;
    [start, code] = [end + 1, code + 1];
  }
  const codes = toUint16s(bytes.subarray(0, 2 * events));
  const rows: number[] = [];
  for (let row = 0; row < events; row += 1) if (isWanted[codes[row]!] === 1) rows.push(row);
  return rows;
}

/** The numbers' bytes, without copying. */
export function bytesOf(numbers: Uint16Array | Float64Array): Buffer {
  return Buffer.from(numbers.buffer, numbers.byteOffset, numbers.byteLength);
}

/** Decodes stored 16-bit integers. Copies them, because they may be unaligned in PostgreSQL's response. */
export function toUint16s(bytes: Buffer): Uint16Array {
  return new Uint16Array(new Uint8Array(bytes).buffer);
}

/** Decodes stored doubles. */
export function toFloat64s(bytes: Buffer): Float64Array {
  return new Float64Array(new Uint8Array(bytes).buffer);
}
