import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findDuplicateKey } from "./duplicate-keys.ts";

function find(text: string): string | undefined {
  return findDuplicateKey(Buffer.from(text));
}

const LONG = "n".repeat(100);

test.each([
  ['{"a":1,"b":2,"a":3}', "a"],
  ['[{"a":{"b":[{"ö":"x","c":null,"ö" : {}}]}}]', "ö"],
  ['{"a":{"b":1},"a":{}}', "a"],
  ['{"a":1,"\\u0061":2}', "a"],
  ['{"\\ud83d\\ude00":1,"😀":2}', "😀"],
  ['{"":1,"":2}', ""],
  ['{"__proto__":1,"__proto__":2}', "__proto__"],
  [`{"${LONG}":1,"${LONG}":2}`, LONG],
  [`{${Array.from({ length: 1_000 }, (_, at) => `"a${at}":1`).join()},"a500":1}`, "a500"],
])("%s has a duplicate key", (text, name) => {
  expect(find(text)).toBe(name);
});

test.each([
  '{"a":{"a":{"a":1}},"b":{"a":["a","a"]}}',
  '[{"a":1},{"a":1}]',
  '{"a":"\\",\\"a\\":1","b":"{\\"a\\":1,\\"a\\":2}"}',
  `{"a":"${"x".repeat(200)}\\\\","b":"${"x".repeat(200)}\\",\\"a\\":"}`,
  '{"a":1,"A":2,"a ":3}',
  `{"${LONG}a":1,"${LONG}b":2}`,
  "{",
  '{"a":1,"\\x":2,"a":"',
  "}:}",
  "",
])("%s has none", (text) => {
  expect(find(text)).toBeUndefined();
});

/** Arbitrary JSON text, and whether it has a duplicate key. */
interface Written {
  readonly text: string;
  readonly hasDuplicate: boolean;
}

const string = fc
  .string({
    unit: fc.constantFrom('"', "\\", "{", "}", ":", ",", "a", "ä", "aaaaaaaaaaaaaaaa"),
    maxLength: 40,
  })
  .map((text) => JSON.stringify(text));
const name = fc.oneof(fc.constantFrom('"a"', '"\\u0061"', '"b"', '"c"', '"d"'), string);
const { value } = fc.letrec<{ value: Written }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    string.map((text): Written => ({ text, hasDuplicate: false })),
    fc.array(tie("value"), { maxLength: 4 }).map((items) => ({
      text: `[${items.map(({ text }) => text).join(" , ")}]`,
      hasDuplicate: items.some(({ hasDuplicate }) => hasDuplicate),
    })),
    fc.array(fc.tuple(name, tie("value")), { maxLength: 5 }).map((members) => ({
      text: `{${members.map(([key, { text }]) => `${key} : ${text}`).join()}}`,
      hasDuplicate:
        new Set(members.map(([key]) => JSON.parse(key) as string)).size < members.length ||
        members.some(([, { hasDuplicate }]) => hasDuplicate),
    })),
  ),
}));

test("a key is found if and only if an object has it twice", async () => {
  await fc.assert(
    fc.property(value, ({ text, hasDuplicate }) => {
      expect(find(text) !== undefined).toBe(hasDuplicate);
    }),
    { numRuns: 3_000 },
  );
});

test("pathological inputs of a megabyte have no duplicate key", () => {
  const many = 1_000_000;
  for (const text of [
    "[".repeat(many),
    '{"a":'.repeat(many / 5),
    `"${"\\".repeat(many)}`,
    `"${`${"x".repeat(70)}\\"`.repeat(many / 72)}`,
    `{${Array.from({ length: many / 10 }, (_, at) => `"a${at}":1`).join()}}`,
    ":".repeat(many),
    `"${"a".repeat(many)}"${":".repeat(many)}`,
    "{}".repeat(many / 2),
  ]) {
    expect(find(text)).toBeUndefined();
  }
});
