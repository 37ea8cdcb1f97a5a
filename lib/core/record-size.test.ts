import { expect, test } from "vitest";

import { type RecordHeader } from "./cloudevents/kafka-binary.ts";
import { contentSize, recordSize, varintSize } from "./record-size.ts";

const NONE = { key: null, value: null, headers: [] };

test("a zigzag varint holds seven bits per byte, for positive and negative numbers", () => {
  expect([0, -1, 63, -64, 64, -65, 8_191, 8_192, 2 ** 40].map(varintSize)).toEqual([
    1, 1, 1, 1, 2, 2, 2, 3, 6,
  ]);
});

test("a record's size is the sum of its parts and their length prefixes", () => {
  expect(contentSize(NONE)).toBe(3);
  expect(recordSize(NONE)).toBe(7);
  const record = { key: new Uint8Array(10), value: new Uint8Array(100), headers: [] };
  expect(contentSize(record)).toBe(11 + 102 + 1);
  const headers: RecordHeader[] = [
    ["é", new Uint8Array(5)],
    ["a", null],
  ];
  expect(contentSize({ ...NONE, headers })).toBe(contentSize(NONE) + 3 + 6 + 2 + 1);
});

test("an empty header takes two bytes, however many there are", () => {
  const headers = Array.from({ length: 600_000 }, (): RecordHeader => ["", null]);
  expect(contentSize({ ...NONE, headers })).toBe(2 + 3 + 1_200_000);
});
