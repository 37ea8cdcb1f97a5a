import { expect, test } from "vitest";

import { fieldsOf, MAX_FIELDS } from "./fields.ts";
import { namesType } from "./named-types.ts";

const linesOf = (schema: object): string[] =>
  fieldsOf(JSON.stringify(schema)).map(({ path, type, isRequired, values }) =>
    `${path}${isRequired ? "" : "?"} ${type} ${values.join()}`.trim(),
  );

test("lists nested fields by their paths in a filter", () => {
  const line = {
    type: "object",
    properties: { "unit price": { type: ["number", "null"] } },
    required: ["unit price"],
  };
  expect(
    linesOf({
      $defs: { line },
      properties: {
        lines: { type: "array", items: { $ref: "#/$defs/line" } },
        at: { type: "string", format: "date-time" },
        stock: { type: "object", additionalProperties: { type: "integer" } },
        parent: { $ref: "#" },
      },
      allOf: [{ required: ["at"] }],
      oneOf: [
        { properties: { kind: { const: "a" } }, required: ["lines"] },
        { properties: { kind: { const: "b" } } },
      ],
    }).filter((each) => !each.startsWith("data.parent.")),
  ).toEqual([
    "data.lines? array of object",
    'data.lines[*]."unit price" number or null',
    "data.at date-time",
    "data.stock? map",
    "data.stock.{key}? integer",
    "data.parent? any",
    'data.kind? enum "a","b"',
  ]);
});

test("stops when references multiply the fields", () => {
  const level = (index: number) => {
    const next = { $ref: `#/$defs/${index + 1}` };
    return [index, { properties: { a: next, b: next } }] as const;
  };
  const $defs = Object.fromEntries(Array.from({ length: 60 }, (_, index) => level(index)));
  expect(linesOf({ $defs, $ref: "#/$defs/0" })).toHaveLength(MAX_FIELDS);
});

test("limits the values that references multiply", () => {
  const $defs = { code: { enum: Array.from({ length: 2_000 }, (_, index) => index) } };
  const members = Array.from(
    { length: MAX_FIELDS },
    (_, index) => [index, { $ref: "#/$defs/code" }] as const,
  );
  const fields = fieldsOf(JSON.stringify({ $defs, properties: Object.fromEntries(members) }));
  expect(fields).toHaveLength(MAX_FIELDS);
  expect(fields.reduce((sum, { values }) => sum + values.length, 0)).toBeLessThan(600_000);
});

test.each([
  ["type = a.b", true],
  ['source = /x AND (type = c OR type = "a.*")', true],
  ["type != a.b", false],
  ["subject = a.b", false],
  ["", false],
])("whether %j names the type a.b: %s", (filter, expected) => {
  expect(namesType(filter, "a.b")).toBe(expected);
});
