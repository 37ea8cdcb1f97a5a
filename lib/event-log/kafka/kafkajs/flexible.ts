/** The parts of Kafka's flexible encoding (KIP-482) that Weir's own requests need. kafkajs does not support it. */

/** Encodes a compact string: its length plus one, then its bytes. */
export function compactString(text: string): Buffer {
  const bytes = Buffer.from(text);
  return Buffer.concat([unsignedVarint(bytes.length + 1), bytes]);
}

/** Encodes an unsigned varint, such as the length plus one of a compact array. */
export function unsignedVarint(value: number): Buffer {
  const bytes: number[] = [];
  let left = value;
  for (; left > 0x7f; left >>>= 7) bytes.push((left & 0x7f) | 0x80);
  return Buffer.from([...bytes, left]);
}

/** Reads a response sequentially. */
export interface FlexibleReader {
  readonly int16: () => number;
  readonly int32: () => number;
  readonly bytes: (count: number) => Buffer;
  /** Returns "" for null. */
  readonly string: () => string;
  /** Returns an empty array for null. */
  readonly array: <T>(read: () => T) => T[];
  readonly skipTags: () => void;
}

/** Creates a reader for the bytes that follow the correlation id. */
export function createFlexibleReader(payload: Buffer): FlexibleReader {
  let at = 0;
  const take = (bytes: number): number => {
    at += bytes;
    return at - bytes;
  };
  const varint = (): number => {
    let value = 0;
    for (let shift = 0; ; shift += 7) {
      const byte = payload.readUInt8(take(1));
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
  };
  const bytes = (count: number): Buffer => {
    const from = take(count);
    return payload.subarray(from, at);
  };
  return {
    int16: () => payload.readInt16BE(take(2)),
    int32: () => payload.readInt32BE(take(4)),
    bytes,
    string: () => bytes(Math.max(varint() - 1, 0)).toString(),
    array: (read) => Array.from({ length: Math.max(varint() - 1, 0) }, read),
    skipTags() {
      for (let tags = varint(); tags > 0; tags -= 1) {
        varint();
        take(varint());
      }
    },
  };
}
