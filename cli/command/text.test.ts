import { expect, test } from "vitest";

import { decodeText } from "./text.ts";

const TEXT = "é😀\r\n";
const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");

test.each([
  Buffer.from(TEXT),
  Buffer.from(`\ufeff${TEXT}`),
  utf16(`\ufeff${TEXT}`),
  utf16(`\ufeff${TEXT}`).swap16(),
])("decodes UTF-8, and UTF-16 with a byte order mark (%#)", (bytes) => expect(decodeText(bytes)).toBe(TEXT));

test.each([
  Buffer.from("café", "latin1"),
  utf16("{}"),
  utf16("{}").swap16(),
  utf16("\ufeff{}").subarray(0, 5),
  Buffer.from("fffe00007b000000", "hex"),
  Buffer.from("0000feff0000007b", "hex"),
])("guesses nothing else (%#)", (bytes) => {
  expect(() => decodeText(bytes)).toThrow("not valid UTF-8, or UTF-16 with a byte order mark");
});
