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
  [Buffer.from("café", "latin1"), "not valid UTF-8"],
  [utf16("{}"), "without a byte order mark"],
  [utf16("\ufeff{}").subarray(0, 5), "not valid UTF-16LE"],
  [Buffer.from("fffe00007b000000", "hex"), "UTF-32"],
])("guesses nothing else (%#)", (bytes, message) => {
  expect(() => decodeText(bytes)).toThrow(message);
});
