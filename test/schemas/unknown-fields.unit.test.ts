import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import * as mini from "zod/mini";
import { catch as withFallback } from "zod/mini";
import { z as z3 } from "zod/v3";

import type { StandardSchema } from "../../sdk/schemas/schema.ts";
import {
  camelCase,
  type Kit,
  manyOf,
  NOT_SHOWN,
  Opaque,
  type Parsed,
  passwordHash,
  type Schema,
  send,
  testUnknownFields,
  WIDER_FIRST,
} from "./unknown-fields.suite.ts";

// unknown-fields.release.test.ts has the libraries other than zod.

function kitOf(zod: Schema): Kit {
  return {
    standard: (schema) => schema,
    string: zod.string(),
    number: zod.number(),
    unknown: zod.unknown(),
    literal: zod.literal,
    object: zod.object,
    array: zod.array,
    record: (value) => zod.record(zod.string(), value),
    tagged: (branches) => zod.discriminatedUnion("kind", branches),
    union: zod.union,
    transform: (schema, change) => schema.transform?.(change) ?? zod.pipe(schema, zod.transform(change)),
    wrappers: (schema) => [
      zod.optional(schema),
      zod.nullable(schema),
      zod.lazy(() => schema),
      zod.intersection(schema, schema),
      zod.union([schema, zod.null(), zod.string(), zod.literal(1), zod.enum(["x"]), zod.array(schema)]),
      ...(zod === mini
        ? [withFallback(schema, {}), mini.readonly(schema), mini.pipe(schema, schema)]
        : [
            schema.default({ id: "" }),
            schema.catch({ id: "" }),
            schema.brand("user"),
            schema.readonly(),
            schema.refine(() => true),
            schema.pipe(schema),
            schema.partial(),
            zod.preprocess((value: unknown) => value, schema),
          ]),
    ],
  };
}

/** Hides a schema's structure, so that the SDK reads its JSON Schema, as it does with another library. */
const asJsonSchema = (schema: StandardSchema): StandardSchema => ({ "~standard": schema["~standard"] });

describe.each([
  ["zod 4", kitOf(z)],
  ["zod 3", kitOf(z3)],
  ["zod/mini", kitOf(mini)],
  ["a JSON Schema", { ...kitOf(z), standard: asJsonSchema }],
])("with %s", (_, kit) => {
  testUnknownFields(() => kit);
});

const text = z.string();
const user = z.object({ id: text });
const priced = user.extend({ currency: text });
const row = { id: "1", passwordHash };
const sentRow = { id: "1" };
const omitHash = (value: Parsed): unknown =>
  Object.fromEntries(Object.entries(value).filter(([key]) => key !== "passwordHash"));
const tree = z.object({
  id: text,
  get children() {
    return z.array(tree);
  },
});
const createChain = (): z.ZodType => z.object({ next: z.lazy(createChain).optional() });

test.each<[string, z.ZodType, unknown]>([
  [
    "a renamed field with the value of its catch",
    z.object({ retry_count: z.number().catch(0) }).transform(camelCase),
    { retry_count: 0 },
  ],
  [
    "a preprocessed field with the value of its catch",
    z.preprocess(camelCase, z.object({ payState: z.enum(["due"]).catch("due") })),
    { pay_state: "due" },
  ],
  [
    "a preprocessed field with its default",
    z.preprocess(camelCase, z.object({ retryCount: z.number().default(0) })),
    { retry_count: 0 },
  ],
  [
    "a key that a preprocess turns into an optional list",
    z.preprocess(
      ({ csv }: Parsed) => ({ tags: typeof csv === "string" ? csv.split(",") : null }),
      z.object({ tags: z.array(text).nullable() }),
    ),
    { csv: "a,b" },
  ],
  [
    "a key that a preprocess turns into an optional date",
    z.preprocess(
      ({ paid }: Parsed) => ({ paidAt: typeof paid === "string" ? new Date(paid) : undefined }),
      z.object({ paidAt: z.date().optional() }),
    ),
    { paid: "2026-11-30" },
  ],
  [
    "a key that decides whether a preprocess makes a random id",
    z.preprocess(
      ({ tracked }: Parsed) => ({ trackingId: tracked === true ? crypto.randomUUID() : null }),
      z.object({ trackingId: text.nullable() }),
    ),
    { tracked: true },
  ],
  [
    "a key that a preprocess adds to a random number",
    z.preprocess(
      ({ seconds }: Parsed) => ({ delay: Number(seconds) + Math.random() }),
      z.object({ delay: z.any() }),
    ),
    { seconds: 5 },
  ],
  ["JSON that a transform renames", z.json().transform(camelCase), { user_id: "1" }],
  [
    "the extra keys of a renamed loose object",
    z.looseObject({ user_id: text }).transform(camelCase),
    { user_id: "1", more_data: { a: 2 } },
  ],
  [
    "a record of JSON that a transform hides",
    z.record(text, z.json()).transform((value) => new Opaque(value)),
    { a: { b: 1 } },
  ],
  [
    "the wider branch's field that a transform hides",
    z.union([priced, user]).transform((value) => new Opaque(value)),
    { id: "1", currency: "JPY" },
  ],
])("sends %s", (_, schema, data) => {
  expect(send(schema, data)).toEqual(data);
});

test.each<[string, z.ZodType, unknown, unknown]>([
  [
    "a branch that only a refinement excludes",
    z.union([user.extend({ passwordHash: text.min(20) }), user]),
    row,
    sentRow,
  ],
  ["a union with undefined", z.object({ user: user.or(z.undefined()) }), { user: row }, { user: sentRow }],
  ["unknown that is piped to an object", z.unknown().pipe(user), row, sentRow],
  ["JSON that is piped to an object", z.json().pipe(user as Schema), row, sentRow],
  [
    "a preprocess that renames",
    z.preprocess(camelCase, z.object({ userId: text })),
    { user_id: "1", passwordHash },
    { user_id: "1" },
  ],
  [
    "a preprocess that unwraps",
    z.preprocess((body: Parsed) => body.payload, user),
    { payload: row },
    { payload: sentRow },
  ],
  ["a preprocess that omits it", z.preprocess(omitHash, z.record(text, text)), row, sentRow],
  ["a catchall", z.object({}).catchall(user), { a: row }, { a: sentRow }],
  ["a tuple", z.tuple([user, user.extend({ passwordHash: text })]), [row, row], [sentRow, row]],
  [
    "a list that a transform reverses",
    z.array(user).transform((all) => all.toReversed()),
    [row, { id: "2" }],
    [sentRow, { id: "2" }],
  ],
  ["an object that a catch replaces", z.object({ id: z.number() }).catch({ id: 0 }), row, sentRow],
  [
    "a recursive schema",
    tree,
    { ...row, children: [{ ...row, children: [] }] },
    { ...sentRow, children: [{ ...sentRow, children: [] }] },
  ],
  [
    "a schema that makes new schemas without end",
    createChain(),
    { next: { next: row } },
    { next: { next: {} } },
  ],
  [
    "keys that are named like Object's",
    user,
    JSON.parse('{"id":"1","constructor":1,"__proto__":{"a":1}}'),
    sentRow,
  ],
])("leaves out a private column with %s", (_, schema, data, expected) => {
  expect(send(schema, data)).toEqual(expected);
});

test.each<[string, z.ZodType, unknown, string]>([
  [
    "a branch whose fields are optional",
    z.union([user.partial(), z.object({ phone: text })]),
    { phone: "1" },
    WIDER_FIRST,
  ],
  [
    "a wider branch that coerces",
    z.union([user.partial(), z.object({ count: z.coerce.number() })]),
    { count: "5" },
    WIDER_FIRST,
  ],
  [
    "a union in an intersection",
    z.object({ n: text }).and(user.or(priced)),
    { n: "1", id: "1", currency: "JPY" },
    WIDER_FIRST,
  ],
  [
    "a union after a preprocess that renames",
    z.preprocess(camelCase, user.or(user.extend({ taxRate: text }))),
    { id: "1", tax_rate: "7" },
    WIDER_FIRST,
  ],
  [
    "a union after a preprocess that unwraps",
    z.preprocess((body: Parsed) => body.payload, user.or(priced)),
    { payload: { id: "1", currency: "JPY" } },
    WIDER_FIRST,
  ],
  ["JSON that a transform parses", z.json().transform((value) => user.parse(value)), row, NOT_SHOWN],
  ["a loose object whose transform omits a key", z.looseObject({}).transform(omitHash), row, NOT_SHOWN],
  [
    "one omitted key among many renamed ones",
    z.looseObject({}).transform((all) => camelCase(omitHash(all))),
    { ...manyOf(1), passwordHash },
    "data.passwordHash",
  ],
])("refuses to guess with %s", (_, schema, data, message) => {
  expect(() => send(schema, data)).toThrow(message);
});

test("with a library that shows no structure, an ignored key is refused, and other data is sent", () => {
  const { validate } = z.object({ user_id: text }).transform(camelCase)["~standard"];
  const schema = { "~standard": { validate } };
  expect(send(schema, { user_id: "1" })).toEqual({ user_id: "1" });
  expect(() => send(schema, { user_id: "1", passwordHash })).toThrow(NOT_SHOWN);
});

test.each<[string, z.ZodType, unknown]>([
  [
    "is renamed",
    z.object({ unit_prices: z.record(text, z.number()) }).transform(camelCase),
    { unit_prices: manyOf(1) },
  ],
  [
    "is renamed by a preprocess",
    z.preprocess(camelCase, z.object({ unitPrices: z.record(text, z.number()) })),
    { unit_prices: manyOf(1) },
  ],
  ["has keys that are renamed", z.record(text.toLowerCase(), z.unknown()), manyOf({ a: 1 })],
  ["becomes a Map", z.record(text, z.unknown()).transform((all) => new Map(Object.entries(all))), manyOf(1)],
])("a large record that %s takes only a few validations", (_, schema, data) => {
  let validations = 0;
  const counted = schema.refine(() => (validations += 1));
  expect(send(counted, data)).toEqual(data);
  expect(validations).toBeLessThan(10);
});

describe("with random unions", () => {
  /** An object with its fields, a union of two, or a string or number. */
  type Model = "string" | "number" | { readonly fields: Record<string, Model> } | readonly [Model, Model];
  const keys = fc.constantFrom("a", "b", "c");
  const { model } = fc.letrec<{ model: Model; object: Model }>((tie) => ({
    model: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom("string", "number"),
      tie("object"),
      fc.tuple(tie("object"), tie("model")),
    ),
    object: fc.record({ fields: fc.dictionary(keys, tie("model"), { maxKeys: 2 }) }),
  }));

  function schemaOf(shape: Model): z.ZodType {
    if (typeof shape === "string") return shape === "string" ? z.string() : z.number();
    if (!("fields" in shape)) return z.union(shape.map(schemaOf));
    return z.object(
      Object.fromEntries(Object.entries(shape.fields).map(([key, each]) => [key, schemaOf(each)])),
    );
  }

  /** Data for one branch of each union, with the fields of the other branch and a private column. */
  function dataOf(shape: Model, takesSecond: () => boolean): unknown {
    if (typeof shape === "string") return shape === "string" ? "text" : 1;
    if ("fields" in shape) {
      const entries = Object.entries(shape.fields).map(([key, each]) => [key, dataOf(each, takesSecond)]);
      return { ...Object.fromEntries(entries), passwordHash };
    }
    const both = shape.map((each) => dataOf(each, takesSecond));
    const [taken, other] = takesSecond() ? both.toReversed() : both;
    return typeof taken === "object" && typeof other === "object" ? { ...other, ...taken } : taken;
  }

  /** The paths that any branch that accepts the data declares. */
  function declaredIn(shape: Model, data: Parsed): string[] {
    if (typeof shape === "string" || !schemaOf(shape).safeParse(data).success) return [];
    if (!("fields" in shape)) return shape.flatMap((each) => declaredIn(each, data));
    return Object.entries(shape.fields).flatMap(([key, each]) => [
      key,
      ...declaredIn(each, data[key]).map((path) => `${key}.${path}`),
    ]);
  }

  /** What is sent, or the error's message. */
  function outcomeOf(schema: StandardSchema, data: unknown): unknown {
    try {
      return send(schema, data);
    } catch (error) {
      return String(error);
    }
  }

  test("the validator's reading is sent, unless that would lose a field of a fitting branch", async () => {
    const refusal = expect.stringContaining(WIDER_FIRST);
    const outcomes = new Set<boolean>();
    const property = fc.property(model, fc.array(fc.boolean(), { minLength: 10 }), (shape, choices) => {
      const remaining = [...choices];
      const data = { the_value: dataOf(shape, () => remaining.pop() ?? false) };
      const schema = z.object({ the_value: schemaOf(shape) });
      const reading = schema.parse(data);
      const isLost = (path: string): boolean =>
        path.split(".").reduce((value: Parsed, key) => value?.[key], reading.the_value) === undefined;
      const losesField = declaredIn(shape, data.the_value).some(isLost);
      outcomes.add(losesField);
      const expected = losesField ? refusal : reading;
      for (const each of [schema, schema.transform(camelCase)])
        expect(outcomeOf(each, data)).toEqual(expected);
    });
    await fc.assert(property, { numRuns: 300 });
    expect(outcomes.size).toBe(2);
  });
});
