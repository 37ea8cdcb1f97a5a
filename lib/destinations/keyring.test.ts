import { expect, it } from "vitest";

import { createKeyring, SecretKeyError } from "./keyring.ts";

const [OLD, NEW] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString("base64")) as [string, string];
const SECRETS = { keys: [{ secret: "whsec_plain" }], headers: { authorization: "Bearer plain" } };
const ciphertext = createKeyring([OLD]).encrypt(SECRETS, "shop");

it("hides the secrets, and decrypts them with any listed key", () => {
  expect(Buffer.from(ciphertext).includes("plain")).toBe(false);
  expect(createKeyring([NEW, OLD]).decrypt(ciphertext, "shop")).toEqual(SECRETS);
});

it("names the setting if a key is missing", () => {
  expect(() => createKeyring([NEW]).decrypt(ciphertext, "shop")).toThrow(SecretKeyError);
  expect(() => createKeyring([]).encrypt(SECRETS, "shop")).toThrow(/WEIR_SECRET_KEYS/);
});

it("rejects a ciphertext that was altered or belongs to another subscription", () => {
  const altered = ciphertext.with(-1, ciphertext.at(-1)! ^ 1);
  expect(() => createKeyring([OLD]).decrypt(altered, "shop")).toThrow(/authenticate/);
  expect(() => createKeyring([OLD]).decrypt(ciphertext, "other")).toThrow(/authenticate/);
});
