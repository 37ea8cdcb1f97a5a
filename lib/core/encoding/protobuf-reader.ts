// The wire format of Protocol Buffers (protobuf.dev/programming-guides/encoding), read in linear time and without
// recursion. A tag is (field number << 3) | wire type.

const VARINT = 0;
const FIXED64 = 1;
const LENGTH = 2;
const START_GROUP = 3;
const END_GROUP = 4;
const FIXED32 = 5;
const NO_TAG = 7;

/** The group nesting limit of the official implementations. */
const MAX_DEPTH = 100;

/** The tag of a bool or integer field. */
export function varintTag(field: number): number {
  return (field << 3) | VARINT;
}

/** The tag of a string, bytes or message field. */
export function lengthTag(field: number): number {
  return (field << 3) | LENGTH;
}

/** The field number of a tag. */
export function fieldNumber(tag: number): number {
  return tag >>> 3;
}

/**
 * Calls `onField` for each field of the message between `start` and `end`, with the byte range of its value (excluding
 * any length prefix). Stops when `onField` returns false.
 *
 * @returns false if `onField` did, or if the message is malformed: truncated, an overlong varint, a group that is
 * unterminated or nested more than 100 deep, field number 0, or an unknown wire type.
 */
export function readFields(
  bytes: Uint8Array,
  start: number,
  end: number,
  onField: (tag: number, start: number, end: number) => boolean,
): boolean {
  for (let at = start; at < end;) {
    const tagEnd = varintEnd(bytes, at, end);
    const tag = tagAt(bytes, at, tagEnd);
    const after = valueEnd(bytes, tagEnd, end, tag);
    if (after < 0) return false;
    const valueStart = (tag & 7) === LENGTH ? varintEnd(bytes, tagEnd, end) : tagEnd;
    if (!onField(tag, valueStart, after)) return false;
    at = after;
  }
  return true;
}

/** Reads a varint as a bool. */
export function boolAt(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at += 1) if ((bytes[at]! & 0x7f) !== 0) return true;
  return false;
}

/** Reads the lower 32 bits of a varint as an int32. */
export function int32At(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let at = start; at < end && at < start + 5; at += 1)
    value |= (bytes[at]! & 0x7f) << (7 * (at - start));
  return value;
}

/** Reads a varint as an int64. Values beyond 2^53 are rounded. */
export function int64At(bytes: Uint8Array, start: number, end: number): number {
  const [first, second] = [Math.min(start + 4, end), Math.min(start + 8, end)];
  const high = uintAt(bytes, second, end);
  // Combines 28-bit chunks, each of which is exact. The last two bytes hold the top eight bits, including the sign.
  const upper = (high < 128 ? high : high - 256) * 2 ** 28 + uintAt(bytes, first, second);
  return upper * 2 ** 28 + uintAt(bytes, start, first);
}

function uintAt(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let at = end - 1; at >= start; at -= 1) value = value * 128 + (bytes[at]! & 0x7f);
  return value;
}

// Each scanner below returns the offset after what it read, or -1 if the input is malformed.

function varintEnd(bytes: Uint8Array, start: number, end: number): number {
  for (let at = start; at < end; at += 1) {
    const byte = bytes[at]!;
    // Ten bytes hold 70 bits, but a varint has only 64.
    if (at === start + 9) return byte > 1 ? -1 : at + 1;
    if (byte < 0x80) return at + 1;
  }
  return -1;
}

function valueEnd(bytes: Uint8Array, start: number, end: number, tag: number): number {
  switch (tag & 7) {
    case VARINT:
      return varintEnd(bytes, start, end);
    case FIXED64:
      return start + 8 <= end ? start + 8 : -1;
    case FIXED32:
      return start + 4 <= end ? start + 4 : -1;
    case LENGTH: {
      const content = varintEnd(bytes, start, end);
      const after = content + uintAt(bytes, start, content);
      return content >= 0 && after <= end ? after : -1;
    }
    case START_GROUP:
      return groupEnd(bytes, start, end, tag);
    default:
      return -1;
  }
}

function groupEnd(bytes: Uint8Array, start: number, end: number, tag: number): number {
  const open = [tag];
  let at = start;
  while (open.length > 0) {
    const tagEnd = varintEnd(bytes, at, end);
    const next = tagAt(bytes, at, tagEnd);
    at = tagEnd;
    if ((next & 7) === START_GROUP) open.push(next);
    else if ((next & 7) !== END_GROUP) at = valueEnd(bytes, tagEnd, end, next);
    else if (open.pop() !== next - END_GROUP + START_GROUP) return -1;
    if (at < 0 || open.length > MAX_DEPTH) return -1;
  }
  return at;
}

/** Reads a tag. Returns NO_TAG if it is invalid. */
function tagAt(bytes: Uint8Array, start: number, end: number): number {
  const tag = end < 0 ? NO_TAG : uintAt(bytes, start, end);
  return tag >= 8 && tag <= 0xffff_ffff ? tag : NO_TAG;
}
