import { expect, test } from "vitest";

import { parseExact } from "./exact-json.ts";
import { parseYaml, updateYaml } from "./yaml.ts";

test.each([
  ["[9007199254740993, 1.10, 1e2, 0x10]", "[9007199254740993,1.10,1e2,16]"],
  ["[no, 2026-01-01, ~]", '["no","2026-01-01",null]'],
  ["%YAML 1.1\n---\n[no, 2026-01-01]", '["no","2026-01-01"]'],
  ["{007: a, 1.10: b, __proto__: c}", '{"007":"a","1.10":"b","__proto__":"c"}'],
  ["a: &a {b: 1.0}\nc: {<<: *a, d: 2}", '{"a":{"b":1.0},"c":{"b":1.0,"d":2}}'],
])("reads %j", (yaml, json) => {
  expect(JSON.stringify(parseYaml(yaml))).toBe(json);
});

test.each([
  ["a: 1\n---\nb: 2", "several YAML documents"],
  ["a: 1\na: 2", "unique at line 2"],
  ["a: .inf", "which JSON does not have"],
  ["a: !include b.yaml", "!include"],
  ["a: !!binary aGk=", "binary"],
  ["a: &a [*a]", "refers to itself"],
])("rejects %j", (yaml, message) => {
  expect(() => parseYaml(yaml)).toThrow(message);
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

test("an update that would be read differently is an error", () => {
  expect(() => updateYaml("a: 1", { "<<": { b: 1 } })).toThrow("cannot be updated");
});
