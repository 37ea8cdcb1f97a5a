import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, expect, test } from "vitest";

import { installForSuite } from "../support/outbox/library-versions.ts";
import {
  type Kit,
  type Parsed,
  passwordHash,
  REMOVED,
  type Schema,
  send,
  testUnknownFields,
} from "./unknown-fields.suite.ts";

// The SDK reads the structure of these libraries' schemas, or their JSON Schema. unknown-fields.unit.test.ts has zod.

const folder = installForSuite([
  "valibot@1.6.0",
  "@valibot/to-json-schema@1.8.1",
  "arktype@3.0.11",
  "effect@4.2.3",
  "effect-3@npm:effect@3.22.6",
]);
const require = createRequire(join(folder, "index.js"));
const row = { id: "1", passwordHash };

function valibot(): Kit {
  const v = require("valibot");
  return {
    standard: (schema) => schema,
    string: v.string(),
    number: v.number(),
    unknown: v.unknown(),
    literal: v.literal,
    object: v.object,
    array: v.array,
    record: (value) => v.record(v.string(), value),
    tagged: (branches) => v.variant("kind", branches),
    union: v.union,
    transform: (schema, change) => v.pipe(schema, v.transform(change)),
    wrappers: (schema) => [
      v.optional(schema, { id: "" }),
      v.exactOptional(schema),
      v.nullish(schema),
      v.fallback(schema, { id: "" }),
      v.pipe(schema, v.brand("user"), v.readonly(), v.check(Boolean), schema),
      v.lazy(() => schema),
      v.intersect([schema, schema]),
      v.partial(schema),
      v.union([schema, v.null(), v.string(), v.literal(1), v.picklist(["x"]), v.array(schema)]),
    ],
  };
}

function arkType(): Kit {
  const { type } = require("arktype");
  const union = ([first, second]: Schema[]): Schema => first.or(second);
  return {
    standard: (schema) => schema,
    string: "string",
    number: "number",
    unknown: "unknown",
    literal: (value) => `'${value}'`,
    object: (fields) => type({ ...fields, "+": "delete" }),
    array: (item) => item.array(),
    record: (value) => type({ "[string]": value }),
    tagged: union,
    union,
    transform: (schema, change) => schema.pipe(change),
    wrappers: (schema) => [
      schema.optional(),
      schema.or("null"),
      schema.narrow(() => true),
      schema.brand("user"),
    ],
  };
}

function effect4(): Kit {
  const { Schema: S, SchemaGetter } = require("effect");
  return {
    standard: S.toStandardSchemaV1,
    string: S.String,
    number: S.Number,
    unknown: S.Unknown,
    literal: S.Literal,
    object: S.Struct,
    array: S.Array,
    record: (value) => S.Record(S.String, value),
    tagged: S.Union,
    union: S.Union,
    transform: (schema, change) =>
      schema.pipe(
        S.decodeTo(S.Unknown, { decode: SchemaGetter.transform(change), encode: SchemaGetter.passthrough() }),
      ),
    wrappers: (schema) => [
      S.optional(schema),
      S.NullishOr(schema),
      S.OptionFromOptionalKey(schema),
      S.OptionFromNullOr(schema),
      S.suspend(() => schema),
      S.Class("User")(schema.fields),
      schema.pipe(S.brand("user")),
      schema.check(S.makeFilter(() => true)),
      S.Union([schema, S.Null, S.String, S.Literals([1, "x"]), S.Array(schema)]),
    ],
  };
}

function effect3(): Kit {
  const { Schema: S } = require("effect-3");
  const union = (branches: Schema[]): Schema => S.Union(...branches);
  return {
    standard: S.standardSchemaV1,
    string: S.String,
    number: S.Number,
    unknown: S.Unknown,
    literal: S.Literal,
    object: S.Struct,
    array: S.Array,
    record: (value) => S.Record({ key: S.String, value }),
    tagged: union,
    union,
    transform: (schema, change) => S.transform(schema, S.Unknown, { decode: change, encode: change }),
    wrappers: (schema) => [
      S.optional(schema),
      S.optionalWith(schema, { default: () => ({ id: "" }) }),
      S.NullishOr(schema),
      S.OptionFromNullOr(schema),
      S.suspend(() => schema),
      S.Class("User")(schema.fields),
      schema.pipe(S.brand("user"), S.filter(Boolean)),
      union([schema, S.Null, S.String, S.Literal(1, "x"), S.Array(schema)]),
    ],
  };
}

describe("with Valibot", () => {
  testUnknownFields(valibot);

  test("a private column is left out inside a wrapper that has no JSON Schema", () => {
    const v = require("valibot");
    expect(send(v.nonNullish(v.nullish(v.object({ id: v.string() }))), row)).toEqual({ id: "1" });
  });

  test("a default in a pipe's second stage does not pass for a removed field, but a converted field does", () => {
    const v = require("valibot");
    const account = v.object({ id: v.string(), passwordHash: v.string() });
    const user = v.object({ id: v.string(), role: v.optional(v.string(), "user") });
    expect(() => send(v.pipe(account, user), row)).toThrow(`data.passwordHash: ${REMOVED}`);
    const converted = v.pipe(
      account,
      v.transform(({ id }: Parsed) => ({ id, role: "admin" })),
    );
    expect(send(v.pipe(converted, user), row)).toEqual(row);
  });

  test("a record's key that the validator skips is sent", () => {
    const v = require("valibot");
    const data = { prototype: 2, constructor: 3, production: 4 };
    const schemas = [v.record(v.string(), v.number()), v.record(v.string(), v.unknown()), v.looseObject({})];
    for (const schema of schemas) expect(send(schema, data)).toEqual(data);
  });
});

describe("with Valibot's JSON Schema", () => {
  testUnknownFields(() => ({
    ...valibot(),
    standard: require("@valibot/to-json-schema").toStandardJsonSchema,
  }));
});

describe("with ArkType", () => {
  // ArkType rejects a union of objects that drop keys, if a value can fit several branches.
  testUnknownFields(arkType, { hasOrderedUnions: false });

  test("an object that keeps unknown keys sends them", () => {
    const schema = require("arktype").type({ id: "string", at: "string.date.parse" });
    expect(send(schema, { ...row, at: "2027-01-01" })).toEqual({ ...row, at: "2027-01-01" });
  });
});

describe("with Effect 3", () => {
  testUnknownFields(effect3);
});

describe("with Effect 4", () => {
  testUnknownFields(effect4);

  test("the name of an encoded Error is sent, although the decoded Error only inherits it", () => {
    const { Schema: S } = require("effect");
    const schema = S.Struct({ cause: S.Defect() });
    const data = S.encodeSync(schema)({ cause: new Error("No stock") });
    expect(send(S.toStandardSchemaV1(schema), data)).toEqual({
      cause: { name: "Error", message: "No stock" },
    });
  });

  test("a key that a record's key schema rejects is left out", () => {
    const { Schema: S } = require("effect");
    const schema = S.Record(S.TemplateLiteral(["i", S.String]), S.String);
    expect(send(S.toStandardSchemaV1(schema), row)).toEqual({ id: "1" });
  });
});
