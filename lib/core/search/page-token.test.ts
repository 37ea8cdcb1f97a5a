import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { decodeBase64, encodeBase64 } from "../encoding/base64.ts";
import { type Cursor, decodePageToken, encodePageToken, pageTokenViolations } from "./page-token.ts";
import { murmur2 } from "../partition-key.ts";
import { concatBytes, encodeUtf8 } from "../encoding/utf8.ts";

const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
const cursors: fc.Arbitrary<Cursor> = fc.record(
  {
    time: fc.bigInt({ min: -8_640_000_000_000_000_000n, max: 8_640_000_000_000_000_000n }),
    topic: fc.string({ minLength: 1, maxLength: 249 }),
    partition: fc.nat(2 ** 31 - 1),
    offset: int64,
    requestedAt: fc.integer({ min: 0, max: 8_640_000_000_000_000 }),
    hint: fc.integer({ min: 1, max: 2 ** 32 - 1 }),
  },
  { requiredKeys: ["time", "partition", "offset"] },
);
const queries = fc.record({
  filter: fc.string({ unit: "grapheme" }),
  order: fc.constantFrom("time desc", "time"),
});
const CURSOR: Cursor = { time: 1_762_000_000_123_456n, partition: 3, offset: 42n };
const QUERY = { filter: "", order: "time desc" };
const REJECTED = { ok: false, violations: [{ field: "page_token", reason: "INVALID_PAGE_TOKEN" }] };

describe("a page token", () => {
  test("round-trips its cursor and is URL-safe", async () => {
    await fc.assert(
      fc.property(cursors, queries, (cursor, query) => {
        const token = encodePageToken(cursor, query);
        expect(token).toMatch(/^[\w-]+$/);
        expect(decodePageToken(token, query)).toEqual({ ok: true, value: cursor });
      }),
    );
  });

  test("keeps the format of release 0.1.0 unless it has a slice size", () => {
    const cursor = { ...CURSOR, requestedAt: 1_762_000_000_000 };
    expect(encodePageToken(cursor, QUERY)).toBe("AgAGQoeYGgJAAAAAAwAAAAAAAAAqQnmj9iVAAAC4XRS9");
    expect(decodePageToken("AgAGQoeYGgJAAAAAAwAAAAAAAAAqQnmj9iVAAAC4XRS9", QUERY)).toEqual({
      ok: true,
      value: cursor,
    });
  });

  test("is rejected with a different filter or order, even if their concatenation is the same", () => {
    const token = encodePageToken(CURSOR, QUERY);
    expect(decodePageToken(token, { filter: "", order: "time" })).toMatchObject(REJECTED);
    expect(decodePageToken(token, { filter: "a", order: "time desc" })).toMatchObject(REJECTED);
    const shifted = encodePageToken(CURSOR, { filter: "a", order: "bc" });
    expect(decodePageToken(shifted, { filter: "ab", order: "c" })).toMatchObject(REJECTED);
  });

  test("is rejected if any character is changed, removed or added", () => {
    const token = encodePageToken(CURSOR, QUERY);
    for (let at = 0; at < token.length; at += 1) {
      const other = token[at] === "A" ? "B" : "A";
      expect(decodePageToken(token.slice(0, at) + other + token.slice(at + 1), QUERY)).toMatchObject(
        REJECTED,
      );
      expect(decodePageToken(token.slice(0, at) + token.slice(at + 1), QUERY)).toMatchObject(REJECTED);
      expect(decodePageToken(`${token.slice(0, at)}A${token.slice(at)}`, QUERY)).toMatchObject(REJECTED);
    }
  });

  test("is rejected if it has another version, even with a correct checksum", () => {
    const bytes = decodeBase64(encodePageToken(CURSOR, QUERY), "url") ?? new Uint8Array();
    bytes[0] = 1;
    const query = encodeUtf8(JSON.stringify([QUERY.filter, QUERY.order]));
    new DataView(bytes.buffer).setInt32(29, murmur2(concatBytes([bytes.subarray(0, 29), query])));
    expect(decodePageToken(encodeBase64(bytes, "url"), QUERY)).toMatchObject(REJECTED);
  });

  test.each([1.5, 1e300, Infinity])(
    "is rejected if its request time is %d, as in a forged token",
    (requestedAt) => {
      expect(decodePageToken(encodePageToken({ ...CURSOR, requestedAt }, QUERY), QUERY)).toMatchObject(
        REJECTED,
      );
    },
  );

  test.each([2n ** 63n - 2n, -(2n ** 63n)])(
    "is rejected if its time is %d, which is not a valid date",
    (time) => {
      expect(decodePageToken(encodePageToken({ ...CURSOR, time }, QUERY), QUERY)).toMatchObject(REJECTED);
    },
  );

  test.each(["", "AQ", "====", "ä", "A".repeat(44), "A".repeat(1_000_000)])(
    "is rejected if it is malformed",
    (token) => {
      expect(decodePageToken(token, QUERY)).toMatchObject(REJECTED);
      expect(pageTokenViolations(token)).toMatchObject(REJECTED.violations);
    },
  );

  test("is checked only for its format if the query cannot be parsed", () => {
    expect(pageTokenViolations(encodePageToken(CURSOR, QUERY))).toEqual([]);
  });
});
