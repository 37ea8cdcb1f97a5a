import { expect, test } from "vitest";

import { createCursorCipher } from "./cursor-cipher.ts";

const KEY = new Uint8Array(32).fill(1);
const { encrypt, decrypt } = createCursorCipher(KEY, "acme");

test("a cursor can be read with the same key and tenant only", () => {
  for (const cursor of ["", "AgECAw", "x".repeat(128), "x".repeat(13_000)])
    expect(createCursorCipher(KEY, "acme").decrypt(encrypt(cursor))).toBe(cursor);
  expect(createCursorCipher(KEY, "Acme").decrypt(encrypt("AgECAw"))).toBe("!");
  expect(createCursorCipher(new Uint8Array(32), "acme").decrypt(encrypt("AgECAw"))).toBe("!");
});

test("a plain, cut or extended cursor is malformed", () => {
  const text = encrypt("AgECAw");
  for (const bad of ["AgECAw", "t", "tAA", text.slice(0, -4), `${text}AAAA`, `${text}~0.17`])
    expect(decrypt(bad)).toBe("!");
});

test("neither equality nor length tells how far a cursor has moved", () => {
  expect(encrypt("AgECAw")).not.toBe(encrypt("AgECAw"));
  expect(encrypt("A")).toHaveLength(encrypt("A".repeat(128)).length);
});
