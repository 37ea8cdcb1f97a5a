import { utf8Length } from "./encoding/utf8.ts";

/** The size of a record batch header in bytes (Kafka protocol guide, Record batch). */
export const BATCH_OVERHEAD = 61;
/** The most that a record can grow in a shared batch, because of its offset and timestamp deltas. */
export const SHARED_OVERHEAD = 12;

/** The parts of a record that its size depends on. */
export interface SizedRecord {
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  /** String values are measured as UTF-8. */
  readonly headers: readonly (readonly [name: string, value: Uint8Array | string | null])[];
}

/** The size of a record alone in a batch, excluding {@link BATCH_OVERHEAD} (Kafka protocol guide, Record). */
export function recordSize(record: SizedRecord): number {
  // One byte each for the attributes and for the offset and timestamp deltas, which are 0.
  const content = 3 + contentSize(record);
  return varintSize(content) + content;
}

/** The encoded size of a record's key, value and headers. */
export function contentSize({ key, value, headers }: SizedRecord): number {
  let size = bytesSize(key) + bytesSize(value) + varintSize(headers.length);
  for (const [name, content] of headers) {
    size += textSize(name) + (typeof content === "string" ? textSize(content) : bytesSize(content));
  }
  return size;
}

function textSize(text: string): number {
  const length = utf8Length(text);
  return varintSize(length) + length;
}

/** null is encoded as length -1. */
function bytesSize(bytes: Uint8Array | null): number {
  return bytes === null ? 1 : varintSize(bytes.length) + bytes.length;
}

/** The size of a number as a zigzag varint. */
export function varintSize(value: number): number {
  let size = 1;
  for (let rest = zigzag(value); rest >= 128; rest = Math.floor(rest / 128)) size += 1;
  return size;
}

/** Zigzag encoding. Uses arithmetic instead of shifts because values can exceed 32 bits. */
export function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}
