import { expect, test } from "vitest";

import { type RecordContent } from "../log.ts";
import { decodeBatch, encodeBatch } from "./batch-format.ts";

const PARTITION = { topic: "events", partition: 0 };

const withHeaders = (...headers: RecordContent["headers"]): RecordContent => ({
  timestamp: 1,
  key: null,
  value: Buffer.from("value"),
  headers,
});

test("each record has its own headers, in whatever order and however often they are read", () => {
  const written = [
    withHeaders(["ab", "1"], ["cd", null]),
    withHeaders(["ac", ""], ["c", "€".repeat(100)], ["", "😀"]),
    withHeaders(),
    // The code units of the first name equal the bytes of the second.
    withHeaders(["Ã©", "2"]),
    withHeaders(["é", "3"]),
  ];
  const records = decodeBatch(encodeBatch(written), PARTITION, 0n);
  for (const index of [0, 1, 2, 3, 4, 3, 1, 0, 0]) {
    const headers = records[index]!.headers.map(([name, value]) => [name, value && value.toString()]);
    expect(headers).toEqual(written[index]!.headers);
  }
});

test("a batch with a damaged header fails when it is decoded, and not when the header is read", () => {
  const batch = encodeBatch([withHeaders(["name", "content"])]);
  expect(() => decodeBatch(batch.subarray(0, -1), PARTITION, 7n)).toThrow("the batch at offset 7 is damaged");
});
