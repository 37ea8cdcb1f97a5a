import { describe, expect, test } from "vitest";
import { buildEvent } from "./testing/encoders.ts";
import { murmur2, partitionFor, partitionKey } from "./partition-key.ts";
import { encodeUtf8 } from "./encoding/utf8.ts";

function keyOf(attributes: Readonly<Record<string, string>>): string {
  const all = { specversion: "1.0", id: "1", source: "/s", type: "t", ...attributes };
  const result = buildEvent({ attributes: Object.entries(all), data: undefined });
  if (!result.ok) throw new Error(JSON.stringify(result.violations));
  return partitionKey(result.value);
}

describe("the partition key", () => {
  test("is the source, plus the subject if there is one", () => {
    expect(keyOf({})).toBe("/s");
    expect(keyOf({ subject: "a" })).toBe("/s#a");
  });

  test("is the partitionkey extension if that is present and not empty", () => {
    expect(keyOf({ subject: "a", partitionkey: "tenant 1" })).toBe("tenant 1");
    expect(keyOf({ subject: "a", partitionkey: "" })).toBe("/s#a");
  });
});

describe("murmur2", () => {
  // Test vectors from Apache Kafka (org.apache.kafka.common.utils.UtilsTest, testMurmur2).
  test.each([
    ["21", -973932308],
    ["foobar", -790332482],
    ["a-little-bit-long-string", -985981536],
    ["a-little-bit-longer-string", -1486304829],
    ["lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58897971],
    ["abc", 479470107],
  ])("of %s is %d", (text, hash) => {
    expect(murmur2(encodeUtf8(text))).toBe(hash);
  });

  test("maps a key like the Java client: by clearing the sign bit, not by taking the absolute value", () => {
    expect(partitionFor("21", 12)).toBe((-973932308 & 0x7fffffff) % 12);
    expect(partitionFor("foobar", 7)).toBe((-790332482 & 0x7fffffff) % 7);
    expect(partitionFor("", 1)).toBe(0);
  });

  test("uses every partition and none out of range", () => {
    const used = new Set(Array.from({ length: 1_000 }, (_, at) => partitionFor(`/source/${at}`, 12)));
    expect([...used].toSorted((a, b) => a - b)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
  });
});
