import { expect, test } from "vitest";

import { parseExact, parseJson } from "./exact-json.ts";
import { createLineFinder, formatYaml, parseYaml, updateYaml } from "./yaml.ts";

test.each([
  ["[9007199254740993, 1.10, 1e2, 0x10]", "[9007199254740993,1.10,1e2,16]"],
  ["[no, 2026-01-01, ~]", '["no","2026-01-01",null]'],
  ["%YAML 1.1\n---\n[no, 2026-01-01]", '["no","2026-01-01"]'],
  ["{007: a, 1.10: b, __proto__: c}", '{"007":"a","1.10":"b","__proto__":"c"}'],
  ["a: &a {b: 1.0}\nc: {<<: *a, d: 2}", '{"a":{"b":1.0},"c":{"b":1.0,"d":2}}'],
  ["---\na: 1\n---\n", '{"a":1}'],
  ["---\n# None.\n---\na: 1\n...\n--- # None.\n---", '{"a":1}'],
  ["---\n---\n", "null"],
  ["a: !!str 1\nb: '! c'\nd: e != f\ng: |\n  ! h\n", '{"a":"1","b":"! c","d":"e != f","g":"! h\\n"}'],
])("reads %j", (yaml, json) => {
  expect(JSON.stringify(parseYaml(yaml))).toBe(json);
});

test.each([
  ["a: 1\n---\nb: 2", "several YAML documents"],
  ["a: 1\n---\n---\nnull", "another starts at line 3"],
  ["a: 1\na: 2", "unique at line 2"],
  ["a: .inf", "which JSON does not have"],
  ["a: !include b.yaml", "!include"],
  ["a: !!binary aGk=", "binary"],
  ["a: &a [*a]", "refers to itself"],
])("rejects %j", (yaml, message) => {
  expect(() => parseYaml(yaml)).toThrow(message);
});

test.each([
  'b: ! type = "a"',
  'b: !type = "a"',
  'b: !type="a"',
  'b: !(type = "a")',
  'b: ! "a" OR c',
  'b: !!type = "a"',
  'b: &x !\n  type = "a"',
  "b: !",
  "b: [c, ! d]",
  "b: ! {c: d}",
  "! b: c",
  "--- !",
])("rejects the tag in %j, and says to quote", (line) => {
  for (const mayQuote of [true, false])
    expect(() => parseYaml(`a: 1\n${line}\n`, mayQuote)).toThrow(/line 2: .* tag\. .* single quotes/);
});

// "_" stands for the invisible character.
test.each([
  "b:_c\nd: e",
  "b:_\n  c: d",
  'b:_"hunter2"',
  "b_: c",
  "b c_: d",
  "__b: c",
  "_\nb: c",
  'b: "c"_',
  "b: |_\n  c",
  "b: [c,_d]",
  "b: {c:_d}",
  "b: [c:_d]",
  "-_b",
])("names the invisible character in %j, and nothing else from the text", (line) => {
  for (const [character, name] of [
    ["\u00a0", "a no-break space (U+00A0)"],
    ["\u3000", "an invisible character (U+3000)"],
    ["\u200b", "an invisible character (U+200B)"],
  ] as const) {
    const read = (): unknown => parseYaml(`a: 1\n${line.replaceAll("_", character)}\n`, false);
    expect(read).toThrow(`Line 2 has ${name} at column ${line.indexOf("_") + 1}.`);
    expect(read).not.toThrow("hunter2");
  }
});

test.each(["a:_b", "-_a\n-_b", "a:\n  -_b", "a:\n  b:_c", "a:\n  - b:_c", "a:\n__b: c", "a: |\n__b"])(
  "does not read %j as something else",
  (yaml) => {
    expect(() => parseYaml(yaml.replaceAll("_", "\u00a0"))).toThrow("no-break space");
  },
);

test("keeps no-break spaces in text, and does not blame them for another error", () => {
  const yaml = "#_A\na: Note:_10_km or so_\nb: '_'\nc: |\n  _d:_e\nf: [10_km]\n".replaceAll("_", "\u00a0");
  expect(JSON.stringify(parseYaml(yaml)).replaceAll("\u00a0", "_")).toBe(
    '{"a":"Note:_10_km or so_","b":"_","c":"_d:_e\\n","f":["10_km"]}',
  );
  expect(() => parseYaml(`${yaml}a: 10\u00a0km`)).toThrow("unique");
});

test.each(["_b", "b_", "Ticket_#12"])("reads the value %j as 0.7.0 exported it, without quotes", (text) => {
  const a = text.replace("_", "\u00a0");
  expect(parseYaml(`a: ${a}\n`)).toEqual({ a });
});

test("writes text with invisible characters so that it can be read again", () => {
  const value = { a: "\u00a0b", "c\u200b": ["d:\u00a0e", "f\u3000"] };
  expect(parseYaml(formatYaml(value))).toEqual(value);
  expect(parseYaml(updateYaml("a: b", value))).toEqual(value);
});

test.each([
  ["```yaml\na: 1\n```\n", 1],
  ['Save this:\n\n~~~\n{"a": 1}\n~~~\n', 3],
  ['```json\n{"a": 1}\n```', 1],
  ['{"a": 1}\n```\n', 2],
])("names the Markdown fence in %j", (text, line) => {
  for (const read of [parseYaml, parseJson])
    expect(() => read(text)).toThrow(`Line ${line} is a Markdown code fence`);
});

test("a Markdown fence in a text is not blamed for another error", () => {
  expect(() => parseYaml("a: |\n  ```\n  b\n  ```\na: 1")).toThrow("unique");
});

test("JSON names an invisible character only outside its strings", () => {
  expect(() => parseJson('{"\\"\u00a0":\n\u00a01}')).toThrow(
    "Line 2 has a no-break space (U+00A0) at column 1.",
  );
  expect(() => parseJson('{"\u00a0": 1,}')).toThrow(SyntaxError);
});

test.each(["*x", "{<<: *x}"])("reads and keeps 150 uses of one anchor as %s", (use) => {
  const yaml = `a: &x {b: 1}\nc:\n${`  - ${use}\n`.repeat(150)}`;
  const value = { a: { b: 1 }, c: Array.from({ length: 150 }, () => ({ b: 1 })) };
  expect(parseYaml(yaml)).toEqual(value);
  expect(updateYaml(yaml, { ...value, d: 2 })).toBe(`${yaml}d: 2\n`);
});

test.each([
  ["lists", "[]", 30, "[USES]"],
  ["merges", "{}", 30, "{<<: [USES]}"],
  ["a long text", "a".repeat(20_000), 3, "[USES]"],
])("rejects aliases that multiply %s", (_, first, levels, form) => {
  const lines = Array.from(
    { length: levels },
    (_, level) => `- &x${level + 1} ${form.replace("USES", `*x${level},`.repeat(9))}`,
  );
  expect(() => parseYaml([`- &x0 ${first}`, ...lines].join("\n"))).toThrow(
    /line \d+ makes the aliases expand/,
  );
});

const FILE = `# Owned by billing.
type: paid
description: 'Old' # One line.

schema:
    required:
        - a # First.
        - b # Second.
    properties:
        # In cents.
        a: {maximum: 9007199254740993, multipleOf: 0.10}
`;

test.each(["\n", "\r\n"])("an update changes only what differs, with the line ending %j", (ending) => {
  const json = JSON.stringify(parseYaml(FILE))
    .replace("Old", "New")
    .replace('"a",', "")
    .replace(/}$/, ',"example":1.50}');
  const expected = `${FILE.replace("Old", "New").replace(/.*First.*\n/, "")}example: 1.50\n`;
  expect(updateYaml(FILE.replaceAll("\n", ending), parseExact(json))).toBe(expected.replaceAll("\n", ending));
});

test.each<[string, unknown]>([
  ["a: &x [1]\nb: *x", { a: [2], b: [1] }],
  ["a: &x 1\nb: *x", { b: 1 }],
  ["a: &x {c: 1}\nb: {<<: *x, d: 2}", { a: { c: 1 }, b: { d: 2 } }],
  ["a: &x {c: 1}\nb: {<<: *x, d: 2}", { a: { c: 2 }, b: { c: 1, d: 2 } }],
  ["a: [&x 1, *x, 2]", { a: [2, 1, 3, 1] }],
  ["a: text\nb: text\nc: |\n  text\n", { a: "true", b: "1.10", c: " two\nlines: #" }],
  ["a: 1", { a: { 1: null } }],
  ["a:\nb: {c}", { a: 1, b: { c: [] } }],
])("%j becomes %j", (yaml, value) => {
  expect(parseYaml(updateYaml(yaml, value))).toEqual(value);
});

const X = "a: &x {c: 1, d: 2}\n";

test.each([
  ["keeps a merge", `${X}b: {<<: *x, e: 3}\n`, `${X}b: {<<: *x, e: 4}\n`],
  ["overrides a merged key", `${X}b: {<<: *x}\n`, `${X}b: {<<: *x, c: 3}\n`],
  ["follows an anchor", `${X}b: {<<: *x}\n`, "a: &x {c: 3, d: 4}\nb: {<<: *x, d: 2}\n"],
  ["follows the anchor of a scalar", "a: &x 1\nb: *x\n", "a: &x 2\nb: *x\n"],
  ["takes a key from the first mapping", `${X}b: {<<: [*x, {c: 3}]}\n`, `${X}b: {<<: [*x, {c: 3}], c: 3}\n`],
  ["drops a mapping with a removed key", `${X}b: {<<: [*x, {e: 3}]}\n`, `${X}b: {<<: [{e: 3}], c: 1}\n`],
  ["drops a merge whose anchor is gone", `${X}b: {<<: *x}\n`, "b: {c: 1, d: 2}\n"],
  [
    "keeps an anchor in a merge",
    "a: {<<: &x {c: 1}}\nb: {<<: *x}\n",
    "a: {<<: &x {c: 1}}\nb: {<<: *x, d: 2}\n",
  ],
  ["makes a merge of an alias that gains a key", `${X}b: *x\n`, `${X}b:\n  <<: *x\n  e: 3\n`],
  ["keeps empty documents", "---\n# A.\n---\na: 1\n---\n# B.\n", "---\n# A.\n---\na: 2\n---\n# B.\n"],
])("an update %s", (_, before, after) => {
  expect(updateYaml(before, parseYaml(after))).toBe(after);
});

test("an update that would be read differently is an error", () => {
  expect(() => updateYaml("a: 1", { "<<": { b: 1 } })).toThrow("cannot be updated");
});

test("lines can end in CR alone", () => {
  const text = "# Note\ra:\r  b: c\rd: e\r";
  expect(parseYaml(text)).toEqual({ a: { b: "c" }, d: "e" });
  expect(createLineFinder(text)(["d"])).toBe(4);
  expect(updateYaml(text, { a: { b: "c" }, d: "f" })).toBe(text.replace("d: e", "d: f"));
});
