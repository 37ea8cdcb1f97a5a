import { expect, test } from "vitest";
import { ANY_ELEMENT } from "#core/search/terms.ts";
import { compileSchema } from "../compile.ts";
import { compareSchemas } from "./compare.ts";
import { formatPath, isWithin, schemaRequiring } from "./path.ts";

const [text, number] = [{ type: "string" }, { type: "number" }];
const object = (properties: object, ...required: string[]): object => ({
  type: "object",
  properties,
  required,
});
const closed = (properties: object): object => ({ ...object(properties), additionalProperties: false });
const variant = (kind: string, a: object): object => object({ kind: { const: kind }, a }, "kind");
const ref = { $ref: "#/$defs/a" };

function compare(was: unknown, is: unknown): string[] {
  const { findings } = compareSchemas(JSON.stringify(was), JSON.stringify(is));
  return findings.map(({ code, path }) => `${code} ${formatPath(path)}`);
}

test.each<[string[], unknown, unknown]>([
  [[], object({ a: text }), object({ b: number, a: { ...text, description: "A" } })],
  [[], object({ a: text }), { ...object({ a: ref }), $defs: { a: text } }],
  [[], { type: ["string", "null"] }, { anyOf: [{ type: "null" }, text] }],
  [[], { enum: ["a", "b"] }, { oneOf: [{ const: "b" }, { const: "a" }] }],
  [["FIELD_REMOVED data.description"], object({ description: text }), object({})],
  [["DEPRECATED_FIELD_REMOVED data.a"], object({ a: { deprecated: true } }), object({})],
  [["FIELD_REMOVED data.a"], object({ a: { deprecated: true } }, "a"), object({})],
  [["FIELD_RENAMED data.a"], object({ a: text }), object({ b: text })],
  [["NOW_REQUIRED data.a"], object({}), object({ a: text }, "a")],
  [["NO_LONGER_REQUIRED data.a"], object({ a: text }, "a"), object({ a: text })],
  [["WIDENED data.a"], closed({}), closed({ a: text })],
  [["WIDENED data"], text, { ...text, nullable: true }],
  [["NARROWED data"], { maximum: 2 }, { maximum: 1 }],
  [["WIDENED data"], { minimum: 2 }, { minimum: 1 }],
  [["NOT_COMPARED data"], { type: "object", additionalProperties: true }, object({ a: text })],
  [["NARROWED data"], true, false],
  [[], { prefixItems: [object({})] }, { prefixItems: [object({ a: text })] }],
  [[], { items: [text], additionalItems: false }, { prefixItems: [text], items: false }],
  [["WIDENED data[1]"], { prefixItems: [text], items: false }, { prefixItems: [text, text], items: false }],
  [["WIDENED data[0]"], { unevaluatedItems: false }, { prefixItems: [true], unevaluatedItems: false }],
  [["NARROWED data[0]"], { type: "array" }, { type: "array", prefixItems: [text] }],
  [["VALUE_REMOVED data", "VALUE_ADDED data"], { enum: ["a"] }, { enum: ["b"] }],
  [["VALUE_ADDED data.kind"], variant("x", text), { oneOf: [variant("y", text), variant("x", text)] }],
  [["NOT_COMPARED data"], { pattern: "a" }, { pattern: "b" }],
])("finds %j between %j and %j", (expected, was, is) => {
  expect(compare(was, is)).toEqual(expected);
});

test.each<[string[], (a: object) => object]>([
  [["TYPE_CHANGED data[*].{key}"], (a) => ({ items: { additionalProperties: a } })],
  [["TYPE_CHANGED data.x", "TYPE_CHANGED data.y"], (a) => ({ ...object({ x: ref, y: ref }), $defs: { a } })],
  [["TYPE_CHANGED data.a"], (a) => object({ next: { $ref: "#" }, a })],
  [["TYPE_CHANGED data.a"], (a) => ({ allOf: [object({ b: text }), object({ a })] })],
  [["TYPE_CHANGED data.a"], (a) => ({ oneOf: [variant("x", text), variant("y", a)] })],
  [["NOT_COMPARED data"], (a) => ({ anyOf: [object({ b: text }), object({ a })] })],
  [["NOT_COMPARED data"], (a) => ({ not: ref, $defs: { a } })],
  [["TYPE_CHANGED data[1]"], (a) => ({ prefixItems: [text, a] })],
  [["TYPE_CHANGED data[0].a"], (a) => ({ items: [object({ a })] })],
  [["TYPE_CHANGED data[*]"], (a) => ({ items: [text], additionalItems: a })],
  [["NOT_COMPARED data[*]"], (a) => ({ items: { $ref: "#a" }, $defs: { a: { $anchor: "a", ...a } } })],
])("finds %j for a new type inside a schema (%#)", (expected, around) => {
  expect(compare(around(text), around(number))).toEqual(expected);
});

test("does not take two long numbers for the same", () => {
  expect(compareSchemas('{"const":9007199254740993}', '{"const":9007199254740992}').findings).toHaveLength(1);
});

test("gives up, and says so, if references lead to a change along a billion paths", () => {
  const levels = Array.from({ length: 30 }, (_, index) => {
    const next = { $ref: `#/$defs/${index + 1}` };
    return object({ a: next, b: next });
  });
  const around = (last: object): object => ({
    $ref: "#/$defs/0",
    $defs: Object.fromEntries([...levels, last].entries()),
  });
  expect(compare(around(object({})), around(object({ a: text })))).toEqual([]);
  const { findings } = compareSchemas(JSON.stringify(around(text)), JSON.stringify(around(number)));
  expect(findings.at(-1)).toMatchObject({ code: "NOT_COMPARED" });
});

test("a payload has a path if any item or value has it, under either name", () => {
  const validate = compileSchema(schemaRequiring(["item", "value", ["aB", "a_b"]], [1]));
  const having = [[{}, { k: { aB: 1 } }], [{ j: 1, k: { a_b: 1 } }]];
  const lacking = [[], [{}], [{ k: {} }], [{ k: { aB: 2 } }], {}, null];
  expect([...having, ...lacking].filter((data) => validate(data).length === 0)).toEqual(having);
});

test("payloads and filters have a tuple's path only at its position", () => {
  const validate = compileSchema(schemaRequiring([1], ["a"]));
  expect([["b", "a"], ["a"], ["a", "b"]].map((data) => validate(data).length === 0)).toEqual([
    true,
    false,
    false,
  ]);
  expect(([1, ANY_ELEMENT, 0, "1"] as const).map((segment) => isWithin([segment], [1]))).toEqual([
    true,
    true,
    false,
    false,
  ]);
});
