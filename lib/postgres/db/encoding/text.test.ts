import { expect, test } from "vitest";

import { truncateText } from "./text.ts";

test("keeps text within the limit, and truncates longer text at a character boundary", () => {
  expect(truncateText("é".repeat(5), 10)).toBe("é".repeat(5));
  expect(truncateText("é".repeat(6), 11)).toBe(`${"é".repeat(5)}…`);
  expect(truncateText("😀".repeat(3), 11)).toBe("😀😀…");
  expect(Buffer.byteLength(truncateText("a".repeat(1_000_000), 512))).toBe(515);
});
