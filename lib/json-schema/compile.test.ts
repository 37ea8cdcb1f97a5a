import { expect, test } from "vitest";

import { compileSchema } from "./compile.ts";

const DRAFT_07 = "http://json-schema.org/draft-07/schema#";

function mismatches(schema: unknown, data: unknown): string[] {
  return compileSchema(JSON.stringify(schema))(data).map(
    ({ field, description }) => `${field}: ${description}`,
  );
}

test("names each mismatch by its path in a filter, without the value", () => {
  const item = { properties: { "a/b": { type: ["number", "null"] }, 0: { enum: ["x"] } } };
  const schema = {
    properties: { items: { items: item }, at: { format: "date-time" } },
    required: ["constructor"],
    additionalProperties: false,
  };
  expect(
    mismatches(schema, { items: [{}, { "a/b": "secret", 0: "secret" }], at: "secret", more: 1 }),
  ).toEqual([
    "data.constructor: Is required.",
    "data.more: Is not allowed.",
    'data.items[1]."0": Must be one of ["x"].',
    'data.items[1]."a/b": Must be number or null, not string.',
    'data.at: Must match format "date-time".',
  ]);
  expect(
    mismatches(
      { items: false },
      Array.from({ length: 50 }, () => 1),
    ),
  ).toHaveLength(10);
});

test.each<[object, unknown, unknown]>([
  [{ multipleOf: 0.01 }, 19.99, 19.991],
  [{ multipleOf: 0.01 }, -123_456_789_012.07, 1e-9],
  [{ multipleOf: 3 }, 3e21, 1e21],
  [
    { uniqueItems: true },
    [1, "1", [1], { a: 1 }],
    [
      { a: 1, b: 2 },
      { b: 2, a: 1 },
    ],
  ],
  [{ const: { a: 1, b: [2] } }, { b: [2], a: 1 }, { valueOf: 1 }],
  [{ enum: [{ toString: 1 }, 1] }, { toString: 1 }, "1"],
  [{ enum: [null] }, null, Infinity],
  [{ prefixItems: [{ type: "string" }] }, ["a"], [1]],
  [{ $schema: DRAFT_07, items: [{ type: "string" }] }, ["a", 1], [1]],
  [{ $defs: { a: { type: "string" } }, items: { $ref: "#/$defs/a" } }, ["a"], [1]],
  [{ type: "array", items: { $ref: "#" } }, [[[]]], [[1]]],
  [{ allOf: [{ pattern: "a" }, { pattern: "\\u00e9\\p{L}$" }] }, "caéß", "ca"],
  // With backtracking, the second would never finish.
  [{ pattern: "^(a+)+$" }, "aaa", `${"a".repeat(100)}!`],
  // As zod writes an e-mail address, and pydantic a decimal.
  [{ pattern: "^(?!\\.)(?!.*\\.\\.)[\\w'+\\-\\.]+@[a-z.]+$" }, "a.b@example.com", "a..b@example.com"],
  [{ pattern: "^(?!^[-+.]*$)[+-]?0*\\d*\\.?\\d*$" }, "-1.5", "-."],
  [{ pattern: "(?<=\\_)\\p{Script=Greek}\\-$" }, "_α-", "α-"],
  [{ pattern: "^(.)\\1$" }, "😀😀", "ab"],
  [{ pattern: "^(?<a>.)\\k<a>$" }, "aa", "ak<a>"],
  [{ pattern: "^\\ud83d\\ude00$" }, "😀", "a"],
  [{ pattern: "^a{0,1001}$" }, "a", "a".repeat(1_002)],
  [{ patternProperties: { "^(?!a)": false, "^(?!b)": true } }, { a: 1 }, { b: 1 }],
  [{ $async: true, type: "string" }, "a", 1],
  [{ "x-owner": "billing", format: "unknown", type: "string" }, "a", 1],
])("%j accepts %j and not %j", (schema, valid, invalid) => {
  expect(mismatches(schema, valid)).toEqual([]);
  expect(mismatches(schema, invalid)).not.toEqual([]);
});

test.each([
  ["{", "not valid JSON"],
  ["[]", "must be a JSON object"],
  ['{"type": "text"}', '"#/type" in the schema must be'],
  ['{"$schema": "http://json-schema.org/draft-04/schema#"}', "Set $schema"],
  ['{"$ref": "https://schemas.invalid/order.json"}', "Weir fetches nothing"],
  ['{"maximum": {"$data": "1/limit"}}', "must be number"],
  ['{"pattern": "(?=a"}', "not a valid JavaScript regular expression"],
  ['{"pattern": "(?=a)a\\\\Z"}', "not a valid JavaScript regular expression"],
  ['{"pattern": "(a)\\\\k<a>"}', "not a valid JavaScript regular expression"],
  ['{"$ref": "#"}', "refers to itself"],
])("rejects %s", (schema, message) => {
  expect(() => compileSchema(schema)).toThrow(message);
});

test("a pattern beyond RE2's limits is rejected, and not left to an engine that backtracks", () => {
  const nested = (depth: number): string => `^${"(?:".repeat(depth)}a${")".repeat(depth)}$`;
  expect(mismatches({ pattern: nested(250) }, "a")).toEqual([]);
  expect(mismatches({ pattern: nested(250) }, "b")).not.toEqual([]);
  for (const pattern of [nested(251), "[ab]{1000}".repeat(1_500)])
    for (const schema of [{ pattern }, { patternProperties: { [pattern]: false } }])
      expect(() => compileSchema(JSON.stringify(schema))).toThrow(/is too large, or nests .* Simplify it\.$/);
});

test.each([/^\s$/u, /^\S$/u, /^[a\s-]$/u, /^[^\S\n]$/u, /^[\s\S]$/u, /^[\\s]$/u, /^\[?\s\]?$/u])(
  "%s matches the same white space as in JavaScript",
  (pattern) => {
    const validate = compileSchema(JSON.stringify({ pattern: pattern.source }));
    const texts = [
      ...Array.from({ length: 0x3002 }, (_, code) => String.fromCodePoint(code)),
      "\ufeff",
      "😀",
    ];
    expect(texts.filter((text) => pattern.test(text) !== (validate(text).length === 0))).toEqual([]);
  },
);

test("a schema cannot see another's $id", () => {
  compileSchema('{"$id": "urn:weir:a", "type": "string"}');
  expect(mismatches({ $id: "urn:weir:a", type: "number" }, 1)).toEqual([]);
  expect(() => compileSchema('{"$ref": "urn:weir:a"}')).toThrow("is not in the schema");
});
