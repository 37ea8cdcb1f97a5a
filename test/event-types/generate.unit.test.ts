import { join } from "node:path";
import { expect, test } from "vitest";

import { compileSchema } from "#json-schema/compile.ts";
import { runInProcess } from "../support/cli/command.ts";
import { compileErrors, folderWith } from "../support/event-types/tools.ts";

const text = { type: "string" };
const Base = { type: "object", properties: { a: text, b: text } };
const base = { $ref: "#/$defs/Base" };
const A = { a: "" };

/** A schema, data that matches it, and data that does not. */
const CASES: readonly (readonly [object, readonly unknown[], readonly unknown[]])[] = [
  [{ allOf: [base, { required: ["a"] }] }, [A], [{}, { a: 1 }]],
  [{ allOf: [base, { properties: { c: text }, required: ["a", "c"] }] }, [{ a: "", c: "" }], [A, { c: "" }]],
  [{ allOf: [base], required: ["a"] }, [A], [{}]],
  [{ type: "object", allOf: [base], required: ["a"] }, [A], [{}]],
  [{ ...base, required: ["a"] }, [A], [{}]],
  [{ ...base, properties: { c: text }, required: ["a"] }, [A, { a: "", c: "" }], [{}, { a: "", c: 1 }]],
  [{ ...Base, anyOf: [{ required: ["a"] }, { required: ["b"] }] }, [A, { b: "" }], [{}]],
  [{ ...Base, oneOf: [{ required: ["a"] }, { required: ["b"] }] }, [A, { b: "" }], [{}]],
  [{ ...Base, type: ["object", "null"], allOf: [{ required: ["a"] }] }, [A, null], [{}]],
  [{ ...Base, nullable: true, anyOf: [{ required: ["a"] }] }, [A, null], [{}]],
  [{ type: ["object", "null"], allOf: [{ properties: { a: text } }] }, [A, null], [{ a: 1 }]],
  [{ type: ["object", "null"], allOf: [{ $ref: "#/$defs/Untyped" }] }, [A, null], [{ a: 1 }]],
  [{ type: ["object", "null"], allOf: [base] }, [A], [null]],
  [{ type: ["object", "null"], allOf: [{ anyOf: [{ required: ["a"] }] }] }, [A, null], [{}]],
  [{ allOf: [base], anyOf: [{ required: ["a"] }, { required: ["b"] }] }, [A], [{}]],
  [{ properties: { c: { allOf: [base], required: ["a"] } } }, [{ c: A }], [{ c: {} }]],
  [{ required: ["a"] }, [{ a: 1, more: 1 }], [{}]],
  [{ required: [] }, [{ a: 1 }, 1], []],
  [{ type: ["object", "null"], required: ["a"] }, [{ a: null, more: 1 }, null], [{}]],
  [{ type: ["string", "null"], allOf: [{ minLength: 1 }] }, ["a", null], [1]],
  [{ type: ["string", "null"], anyOf: [{ format: "date" }, { format: "time" }] }, ["2026-01-01", null], [1]],
  [{ type: "object", required: ["a"] }, [{ a: 1, more: 1 }], [{}]],
  [
    { type: "object", additionalProperties: text, required: ["a"] },
    [{ a: "", b: "" }],
    [{}, { a: 1 }, { a: "", b: 1 }],
  ],
  [{ type: "string", nullable: true }, ["", null], [1]],
  [{ type: "string", nullable: true, enum: ["a", null] }, ["a", null], ["b"]],
  [{ type: "string", nullable: true, enum: ["a"] }, ["a"], [null]],
  [{ type: "array", nullable: true, items: text }, [[""], null], [[1]]],
  [{ anyOf: [base, { type: "null" }] }, [A, null], [1]],
  [
    { $id: "https://example.com/a", properties: { a: { $ref: "b" }, b: { $id: "b", ...text } } },
    [A],
    [{ a: 1 }],
  ],
  [{ $id: "urn:weir:a", properties: { a: { $ref: "urn:weir:a#/properties/b" }, b: text } }, [A], [{ a: 1 }]],
];

const generate = (files: Readonly<Record<string, unknown>>) =>
  runInProcess(["types", "generate", "--from", folderWith(files)]);

test(
  "the generated types accept and reject what their schemas do",
  { tags: "slow", timeout: 120_000 },
  async () => {
    const schemas = CASES.map(([schema]) => ({
      ...schema,
      $defs: { Base, Untyped: { properties: { a: text } } },
    }));
    const program = CASES.flatMap(([schema, valid, invalid], index) => {
      const validate = compileSchema(JSON.stringify(schemas[index]));
      const accepted = [...valid, ...invalid].filter((data) => validate(data).length === 0);
      expect({ schema, accepted }).toEqual({ schema, accepted: valid });
      const line = (data: unknown): string => `(${JSON.stringify(data)}) satisfies Events["t${index}"];`;
      return [...valid.map(line), ...invalid.map((data) => `// @ts-expect-error\n${line(data)}`)];
    });
    const { stdout } = await generate(
      Object.fromEntries(schemas.map((schema, index) => [`${index}.json`, { type: `t${index}`, schema }])),
    );
    const header = [
      'import type { Events } from "./events.js";',
      '(({}) as Events["t0"]).a satisfies string;',
    ];
    expect(
      await compileErrors({ "events.ts": stdout, "program.ts": [...header, ...program].join("\n") }),
    ).toBe("");
  },
);

test.each([
  ['{"enum": [9007199254740993, "a"]}', 'number | "a"'],
  ['{"const": 0.12345678901234567891}', "number"],
  ['{"const": {"a": [1e999, 1]}}', '{"a": [number, 1]}'],
  ['{"enum": [1.0, 1e2, -0.50, 0.0, 9007199254740991]}', "1 | 100 | -0.5 | 0 | 9007199254740991"],
])("rounds no number in %s", async (schema, type) => {
  const { stdout } = await generate({ "t.json": `{"type": "t", "schema": ${schema}}` });
  expect(stdout.replaceAll(/[\s;]/g, "")).toContain(`typeT=${type.replaceAll(" ", "")}`);
});

test.each([
  [{ allOf: [text], nullable: true }, '"nullable" cannot be used without "type"'],
  [{ properties: { a: { $ref: "./absent.json" } } }, 'absent.json" is not in the schema'],
  [{ $ref: "#/$defs/Absent" }, "is not in the schema"],
  [{ type: "text" }, '"#/type" in the schema must be'],
])("generate and export reject %j, as push does", async (schema, message) => {
  const folder = folderWith({ "t.json": { type: "t", schema } });
  for (const subcommand of ["generate", "export"]) {
    const { code, stdout, stderr } = await runInProcess(["types", subcommand, "--from", folder]);
    expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
    expect(stderr).toContain(`${join(folder, "t.json")} is not valid:\n  schema: `);
    expect(stderr).toContain(message);
  }
});

const only = (name: string) => ({
  properties: { [name]: text },
  required: [name],
  additionalProperties: false,
});

test.each([
  ["a union that `in` can narrow", { oneOf: [only("a"), only("b")] }, "typeT=|{a:string}|{b:string}"],
  [
    "an interface despite a condition",
    { ...Base, dependentRequired: { a: ["b"] } },
    "interfaceT{a?:stringb?:string}",
  ],
])("generates %s", async (_, schema, declaration) => {
  const { stdout } = await generate({ "t.json": { type: "t", schema } });
  expect(stdout.replaceAll(/[\s;]/g, "")).toContain(declaration);
});

test("an event type that is named like a built-in type keeps its name, and refers to its own declaration", async () => {
  const { stdout } = await generate({ "map.json": { type: "map", schema: Base } });
  expect(stdout).toMatch(/"map": (\w+);[^]*export interface \1 \{[^]*export type Map = \1;/);
});

test("says what it skips, and rejects what is not a schema", async () => {
  const { code, stderr } = await generate({ "a.toml": "", "b.yml": "type: b\nschema: {openapi: 3.1.0}" });
  expect(code).toBe(2);
  expect(stderr).toMatch(/^Skipped .*a\.toml: its name.*\n[^]*b\.yml[^]*schema: This is an OpenAPI/);
});
