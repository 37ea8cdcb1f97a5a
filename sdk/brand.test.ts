import { expect, test } from "vitest";
import { brand } from "./brand.ts";

const define = (name: string): new () => Error =>
  class extends Error {
    static {
      brand(this, name);
    }
  };

test("instanceof matches the same class of another copy, and nothing else", () => {
  const [Ours, Copy, Other] = [define("A"), define("A"), define("B")];
  expect(new Copy()).toBeInstanceOf(Ours);
  for (const value of [new Other(), Object.assign(new Error(), { name: "A" }), "A", null, undefined])
    expect(value).not.toBeInstanceOf(Ours);
});

test("a subclass matches only its own instances", () => {
  const [Ours, Copy] = [define("A"), define("A")];
  class Subclass extends Ours {}
  expect(new Subclass()).toBeInstanceOf(Subclass);
  expect(new Subclass()).toBeInstanceOf(Copy);
  expect(new Ours()).not.toBeInstanceOf(Subclass);
});
