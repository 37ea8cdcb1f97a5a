import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { murmur2 } from "../partition-key.ts";
import { decodeTailCursor, encodeTailCursor } from "./cursor.ts";
import { concatBytes, encodeUtf8 } from "../encoding/utf8.ts";

const offsets = fc
  .uniqueArray(fc.tuple(fc.nat(2 ** 31 - 1), fc.bigInt({ min: 1n, max: 2n ** 63n - 1n })), {
    selector: ([partition]) => partition,
    maxLength: 50,
  })
  .map((entries) => new Map(entries));
const positions = fc.record({ offsets, since: fc.maxSafeNat() });
const topics = fc.string({ unit: "grapheme", maxLength: 249 });
const REJECTED = { ok: false, violations: [{ field: "cursor", reason: "INVALID_CURSOR" }] };
const POSITION = {
  since: 1_790_000_000_000,
  offsets: new Map([
    [0, 1n],
    [7, 300n],
  ]),
};

describe("a tail cursor", () => {
  test("round-trips, is URL-safe and is unique for each position", async () => {
    await fc.assert(
      fc.property(positions, topics, (position, topic) => {
        const cursor = encodeTailCursor(position, topic);
        expect(cursor).toMatch(/^[\w-]+$/);
        const decoded = decodeTailCursor(cursor, topic);
        expect(decoded).toEqual({ ok: true, value: position });
        const last = 2 ** 31 - 1;
        const other = new Map([...position.offsets].toReversed()).set(last, position.offsets.get(last) ?? 0n);
        expect(encodeTailCursor({ ...position, offsets: other }, topic)).toBe(cursor);
      }),
    );
  });

  test("advances past the events that the client appended", () => {
    const cursor = encodeTailCursor(POSITION, "t");
    const moving = (since: string): unknown => decodeTailCursor(cursor + since, "t");
    const moved = new Map([...POSITION.offsets, [7, 305n], [12, 1n]]);
    expect(moving("~7.301~12.0~7.304")).toEqual({ ok: true, value: { ...POSITION, offsets: moved } });
    expect(moving("~7.299~0.0")).toEqual({ ok: true, value: POSITION });
    for (const malformed of [
      "~",
      "~7",
      "~7.",
      "~.7",
      "~7.-1",
      "~7.1.2",
      "~2147483648.1",
      `~1.${2n ** 63n - 1n}`,
    ])
      expect(moving(malformed)).toMatchObject(REJECTED);
    expect(decodeTailCursor("~7.1", "t")).toMatchObject(REJECTED);
  });

  test("fits the maximum number of partitions", () => {
    const every = Array.from({ length: 1_000 }, (_, partition) => [partition, 2n ** 63n - 1n] as const);
    const position = { offsets: new Map(every), since: Date.now() };
    const cursor = encodeTailCursor(position, "t");
    expect(cursor.length).toBeLessThan(13.5 * 1024);
    expect(decodeTailCursor(cursor, "t")).toEqual({ ok: true, value: position });
    expect(encodeTailCursor({ offsets: new Map(), since: Date.now() }, "t").length).toBeLessThan(16);
  });

  test("is rejected for another topic", async () => {
    await fc.assert(
      fc.property(positions, topics, topics, (position, topic, other) => {
        fc.pre(topic !== other);
        expect(decodeTailCursor(encodeTailCursor(position, topic), other)).toMatchObject(REJECTED);
      }),
    );
  });

  test("is rejected if any bit was changed", () => {
    const bytes = decodeBase64(encodeTailCursor(POSITION, "t"), "url")!;
    for (let bit = 0; bit < bytes.length * 8; bit += 1) {
      const altered = bytes.slice();
      altered[bit >> 3]! ^= 1 << (bit & 7);
      expect(decodeTailCursor(encodeBase64(altered, "url"), "t")).toMatchObject(REJECTED);
    }
  });

  test("is rejected if it is arbitrary text", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "grapheme" }), (text) => {
        expect(decodeTailCursor(text, "t")).toMatchObject(REJECTED);
      }),
    );
    expect(decodeTailCursor("A".repeat(16_385), "t")).toMatchObject(REJECTED);
  });

  test("is rejected if its checksum is right but its content is malformed", () => {
    const cursorOf = (...body: readonly number[]): string => {
      const bytes = Uint8Array.from(body);
      const check = new Uint8Array(4);
      new DataView(check.buffer).setInt32(0, murmur2(concatBytes([bytes, encodeUtf8("t")])));
      return encodeBase64(concatBytes([bytes, check]), "url");
    };
    expect(decodeTailCursor(cursorOf(2, 9, 3, 5), "t")).toEqual({
      ok: true,
      value: { since: 9, offsets: new Map([[3, 5n]]) },
    });
    const ones = Array<number>(9).fill(0xff);
    for (const body of [
      [2],
      // A time above Number.MAX_SAFE_INTEGER.
      [2, ...ones.slice(1), 0x01],
      [2, 9, 3],
      [2, 9, 3, 0x80],
      [1, 9, 3, 5],
      [2, 9, 0xff, 0xff, 0xff, 0xff, 0x0f, 5],
      [2, 9, 3, ...ones, 0x01],
      [2, 9, 3, ...ones, 0xff, 0x01],
    ])
      expect(decodeTailCursor(cursorOf(...body), "t")).toMatchObject(REJECTED);
  });
});
