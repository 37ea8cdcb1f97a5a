import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type DescMessage, ScalarType } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { z } from "zod";

import { compareSchemas } from "#json-schema/compare/compare.ts";
import { compileSchema } from "#json-schema/compile.ts";
import { messageToJsonSchema } from "#json-schema/protobuf.ts";

import { readModule } from "../../cli/event-types/module.ts";
import { encodeData, parseData } from "../../sdk/schemas/data.ts";
import { type EventSchema } from "../../sdk/schemas/schema.ts";
import { SEED } from "../support/seed.ts";
import { BUF, compileMessages } from "./messages.ts";
import { projectWith } from "../support/event-types/order.ts";

const textOf = (schema: DescMessage | z.ZodType): string =>
  JSON.stringify(
    "~standard" in schema ? z.toJSONSchema(schema, { io: "input" }) : messageToJsonSchema(schema),
  );
const isSafe = (was: DescMessage | z.ZodType, is: DescMessage | z.ZodType): boolean =>
  compareSchemas(textOf(was), textOf(is)).findings.length === 0;

function read(
  schema: EventSchema,
  dataJson: string,
): { readonly data?: unknown; readonly dataError?: string } {
  return parseData(
    { type: "t", dataJson, data: JSON.parse(dataJson) },
    { schemas: { t: schema }, strict: true },
  );
}

/** Expects that both readers take each sample, and that the new one gets every value that the old one gets. */
function expectSameReading(
  was: EventSchema,
  is: EventSchema,
  writer: EventSchema,
  samples: readonly unknown[],
): void {
  const valuesOf = (data: unknown): object =>
    JSON.parse(
      JSON.stringify({ data }, (key, value) =>
        key === "$typeName" ? undefined : typeof value === "bigint" ? `${value}n` : value,
      ),
    );
  for (const data of samples) {
    const json = encodeData({ type: "t", data }, { schemas: { t: writer } }).data as string;
    const [before, after] = [read(was, json), read(is, json)];
    expect([before.dataError, after.dataError]).toEqual([undefined, undefined]);
    expect(valuesOf(after.data)).toMatchObject(valuesOf(before.data));
  }
}

/** A list of random choices from which a schema is built, and the same list with one of them changed. */
const CHANGES = fc
  .tuple(
    fc.array(fc.noBias(fc.nat(9_999)), { minLength: 9, maxLength: 9 }),
    fc.noBias(fc.nat(8)),
    fc.noBias(fc.nat(9_999)),
  )
  .map(([choices, index, other]) => [choices, choices.with(index, other)] as const);

function chooser(choices: readonly number[]): <T>(...options: T[]) => T {
  let next = 0;
  return (...options) => options[choices[next++]! % options.length]!;
}

type Sampled = readonly [z.ZodType, fc.Arbitrary<unknown>];

function buildZod(choices: readonly number[]): Sampled {
  const choose = chooser(choices);
  const of = (schema: z.ZodType, ...values: unknown[]): Sampled => [schema, fc.constantFrom(...values)];
  function objectAround([inner, values]: Sampled): Sampled {
    const name = choose("a", "b");
    const [field, data] = choose<Sampled>(
      [inner, values],
      [inner.describe("Text"), values],
      [inner.optional(), fc.option(values, { nil: undefined, freq: 2 })],
      [inner.nullable(), fc.option(values, { freq: 2 })],
      [z.array(inner), fc.array(values, { maxLength: 2 })],
      [z.record(z.string(), inner), fc.record({ key: values })],
    );
    const more = choose(
      undefined,
      undefined,
      of(z.int(), 1),
      of(z.int().optional(), 1, undefined),
      of(z.int().default(2), 1, undefined),
    );
    const shape = { [name]: field, ...(more && { more: more[0] }) };
    const schema = choose<z.ZodType>(z.object(shape), z.object(shape), z.strictObject(shape));
    return [schema, fc.record({ [name]: data, ...(more && { more: more[1] }) }, { noNullPrototype: true })];
  }
  const leaf = choose(
    of(z.string(), "", "long"),
    of(z.string().max(1), "", "x"),
    of(z.number(), 1.5),
    of(z.int(), -1),
    of(z.int().min(0), 0),
    of(z.enum(["x", "y"]), "x", "y"),
    of(z.union([z.literal("y"), z.literal("x")]), "x", "y"),
    of(z.enum(["x", "y", "z"]), "z"),
  );
  return objectAround(objectAround(leaf));
}

function buildProto(choices: readonly number[]): string {
  const choose = chooser(choices);
  const label = (type: string): string =>
    choose(type, `optional ${type}`, `repeated ${type}`, `map<string, ${type}>`, `map<int32, ${type}>`);
  const type = choose(
    "E",
    "E",
    "E",
    "int32",
    "sint32",
    "uint32",
    "int64",
    "uint64",
    "float",
    "double",
    "string",
    "bytes",
    "bool",
  );
  return `message M {
    message Inner {
      ${label(type)} ${choose("a_b = 1", "c_d = 1", "a_b = 9", 'c_d = 1 [json_name = "aB"]', 'a_b = 1 [json_name = "x"]')};
      ${choose("", "int64 more = 2;", "optional string more = 2;")}
    }
    enum E { ${choose("X = 0; Y = 1;", "X = 0; Y = 1; Z = 2;", "X = 0; Z = 1;", "Y = 0; X = 1;")} }
    ${label("Inner")} inner = 1;
    ${choose("oneof o { bool p = 2; bool q = 3; }", "oneof o { bool p = 2; }", "optional bool p = 2; optional bool q = 3;")}
    ${choose("", "repeated string tags = 4;", "Inner other = 4;")}
    ${choose("E e = 5;", "E e = 5 [deprecated = true];", "string e = 5; E f = 6;")}
  }`;
}

const SCALARS: Readonly<Record<string, unknown>> = {
  INT32: -1,
  SINT32: -1,
  UINT32: 2 ** 32 - 1,
  INT64: -(2n ** 60n),
  UINT64: 2n ** 63n,
  FLOAT: 0.5,
  DOUBLE: 1e300,
  STRING: "a!",
  BYTES: Uint8Array.of(1),
  BOOL: true,
};

function initsOf({ members }: DescMessage): fc.Arbitrary<unknown> {
  function valuesOf(member: (typeof members)[number]): fc.Arbitrary<unknown> {
    if (member.kind === "oneof")
      return fc.oneof(
        ...member.fields.map((field) => valuesOf(field).map((value) => ({ case: field.localName, value }))),
      );
    const values = member.message
      ? initsOf(member.message)
      : fc.constantFrom(
          ...(member.enum?.values.map(({ number }) => number) ?? [SCALARS[ScalarType[member.scalar!]]]),
        );
    if (member.fieldKind === "map")
      return values.map((value) => ({ [member.mapKey === ScalarType.STRING ? "key" : 1]: value }));
    return member.fieldKind === "list" ? fc.array(values, { maxLength: 2 }) : values;
  }
  return fc.record(Object.fromEntries(members.map((member) => [member.localName, valuesOf(member)])), {
    requiredKeys: [],
  });
}

const sample = <T>(values: fc.Arbitrary<T>, numRuns = 20): Promise<T[]> =>
  fc.sample(values, { seed: SEED, numRuns });

test("after a random change of a zod schema that is called safe, events read the same both ways", async () => {
  const safe = (await sample(CHANGES, 600))
    .map(([was, is]) => [buildZod(was), buildZod(is)] as const)
    .filter(([[was], [is]]) => textOf(was) !== textOf(is) && isSafe(was, is));
  expect(safe.length).toBeGreaterThan(10);
  for (const [was, is] of safe)
    for (const [writer, values] of [was, is]) expectSameReading(was[0], is[0], writer, await sample(values));
});

test("after a random change of a message that is called safe, events read the same both ways, and buf agrees", async () => {
  const proto2 = (field: string): string => `syntax = "proto2"; message M { ${field} }`;
  const changes = [
    ...(await sample(CHANGES, 400)).map((pair) => pair.map(buildProto)),
    ["optional int32 a = 1;", "required int32 a = 1;"].map(proto2),
    ["", "required int32 a = 1;"].map(proto2),
    ["optional int32 a = 1 [default = 1];", "optional int32 a = 1 [default = 2];"].map(proto2),
  ].filter(([was, is]) => was !== is);
  const before = compileMessages(changes.map(([was]) => was!));
  const after = compileMessages(changes.map(([, is]) => is!));
  const safe = [...changes.keys()].filter((index) => isSafe(before.messages[index]!, after.messages[index]!));
  expect(safe.length).toBeGreaterThan(10);
  for (const index of safe) {
    const [was, is] = [before.messages[index]!, after.messages[index]!];
    for (const writer of [was, is]) expectSameReading(was, is, writer, await sample(initsOf(writer)));
  }

  const config = JSON.stringify({ version: "v2", breaking: { use: ["WIRE_JSON"] } });
  const args = ["breaking", "--against", before.folder, "--config", config, "--error-format", "json"];
  const { stdout } = spawnSync(BUF, args, { cwd: after.folder, encoding: "utf8" });
  const rejected = stdout
    .trim()
    .split("\n")
    .map((line) => Number(/(\d+)\.proto$/.exec(JSON.parse(line).path)![1]));
  expect(new Set(rejected).size).toBeGreaterThan(100);
  expect(safe.filter((index) => rejected.includes(index)).map((index) => changes[index])).toEqual([]);
});

test.each([
  ["int64 net = 1; int64 tax = 2;", "int64 tax = 1; int64 net = 2;", []],
  [
    "int64 net = 1; int64 tax = 2;",
    'int64 tax = 1 [json_name = "net"]; int64 net = 2 [json_name = "tax"];',
    ["NAME_CONFLICT", "NAME_CONFLICT"],
  ],
  ["google.protobuf.Timestamp at = 1;", "google.protobuf.Duration at = 1;", ["TYPE_CHANGED"]],
])("from %s to %s, what breaks is %j", (was, is, expected) => {
  const { messages } = compileMessages([was, is].map((fields) => `message M { ${fields} }`));
  const { findings } = compareSchemas(textOf(messages[0]!), textOf(messages[1]!));
  expect(findings).not.toEqual([]);
  expect(findings.filter(({ severity }) => severity !== "warning").map(({ code }) => code)).toEqual(expected);
});

test.each([
  ["z.number().transform((x) => x / 100)", "z.number()", "NOT_COMPARED"],
  ["z.number().refine(Boolean).optional()", "z.number().optional()", "NOT_COMPARED"],
  ["z.number().transform((x) => x / 100)", "z.number().transform((x) => x)", "NOT_COMPARED"],
  ["z.number().refine(Boolean, 'Is 0')", "z.number().refine(Boolean, 'Is zero').describe('A')", "unchecked"],
  ["z.object({}).refine(Boolean)", "z.object({ b: z.int().optional() }).refine(Boolean)", "unchecked"],
  ["z.coerce.number()", "z.number()", "NOT_COMPARED"],
  ["z.number().catch(0)", "z.number().meta({ default: 0 })", "NOT_COMPARED"],
  ["z.coerce.bigint()", "z.coerce.bigint().min(1n)", "NOT_COMPARED"],
  ["z.coerce.date()", "z.coerce.date().min(new Date(0))", "NOT_COMPARED"],
  ["z.url()", "z.url({ protocol: /^https$/ })", "NOT_COMPARED"],
  ["z.url().max(99)", "z.string().max(99).url()", "safe"],
  ["z.string().default(() => crypto.randomUUID()).describe('Id').optional()", undefined, "unchecked"],
  ["z.coerce.date().default(() => new Date())", undefined, "unchecked"],
  ["z.number().default(Date.now)", undefined, "unchecked"],
  ["z.string().prefault(() => new Date().toDateString())", undefined, "unchecked"],
  ["z.array(z.int()).default(() => [])", "z.array(z.int()).default([1])", "DEFAULT_CHANGED"],
  ["z.int().positive().lt(10)", "z.int().min(1).max(9)", "safe"],
  ["z.number().positive()", "z.number().min(1)", "NARROWED"],
  ["z.number().negative()", "z.number().max(0)", "WIDENED"],
  ["z.coerce.bigint()", "z.number().int()", "TYPE_CHANGED"],
])("a pushed %s, compared with %s, is %s", async (was, is, expected) => {
  const project = projectWith({
    "schemas.ts": `import { z } from "zod";
      export const schemas = { was: z.object({ a: ${was} }), is: z.object({ a: ${is ?? was} }) };`,
  });
  const [before, after] = await readModule(join(project, "schemas.ts"));
  const { findings, notes } = compareSchemas(before!.schema, after!.schema);
  expect(findings.map(({ code }) => code).join() || (notes.length > 0 ? "unchecked" : "safe")).toBe(expected);
});

test("an intersection with a refined strict object still accepts the members of both sides", async () => {
  const project = projectWith({
    "schemas.ts": `import { z } from "zod";
      export const schemas = { t: z.strictObject({ a: z.int() }).refine(Boolean).and(z.object({ b: z.int() })) };`,
  });
  const [type] = await readModule(join(project, "schemas.ts"));
  expect(compileSchema(type!.schema)({ a: 1, b: 1 })).toEqual([]);
});

const PAYMENT = `message Payment {
  enum Kind { KIND_UNSPECIFIED = 0; KIND_GIFT = 1; }
  int64 amount_cents = 1;
  google.protobuf.Timestamp paid_at = 2;
  repeated uint32 part_ids = 3;
  map<int32, double> rates = 4;
  Kind kind = 5;
  oneof method { string card_id = 6; Payment refund = 7; }
}`;

test("a message's schema in the catalogue accepts what its reader does", () => {
  const message = compileMessages([PAYMENT]).messages[0]!;
  const validate = compileSchema(textOf(message));
  const values = [
    null,
    0,
    -1,
    1.5,
    "0",
    "17",
    "1e3",
    "lots",
    "9223372036854775808",
    " ",
    "0x10",
    "2026-02-30T00:00:00Z",
    "KIND_GIFT",
    "2026-01-01T00:00:00Z",
    {},
    [],
    ["1"],
    [-1],
    [null],
  ];
  const payloads = [
    ...message.fields.flatMap(({ name, jsonName }) =>
      values.flatMap((value) => [{ [jsonName]: value }, { refund: { [name]: value } }]),
    ),
    ...[{ 1: "1.5" }, { 1: "NaN" }, { 1: null }, { one: 1 }].map((rates) => ({ rates })),
    { card_id: "1", refund: {} },
    { cardId: null, refund: {} },
    { amountCents: 1, amount_cents: 1 },
  ];
  const isRead = (data: object): boolean => read(message, JSON.stringify(data)).dataError === undefined;
  // Only a strict reader rejects an unknown number of an enum.
  expect(payloads.filter((data) => isRead(data) !== (validate(data).length === 0))).toEqual([
    { kind: -1 },
    { refund: { kind: -1 } },
  ]);
});

test("a message that Weir 0.7 pushed has findings only if it has changed", () => {
  const pushed = readFileSync(join(import.meta.dirname, "payment-0.7.json"), "utf8");
  const { messages } = compileMessages([PAYMENT, PAYMENT.replace("amount_cents", "cents")]);
  expect(messages.map((message) => compareSchemas(pushed, textOf(message)))).toMatchObject([
    { findings: [], notes: [expect.stringContaining("field numbers")] },
    { findings: [{ code: "FIELD_RENAMED", remedy: expect.stringContaining('json_name = "amountCents"') }] },
  ]);
});

test("rules that JSON Schema cannot express are left out and named, and a change to a pattern is still seen", async () => {
  const project = projectWith({
    "schemas.ts": `import { z } from "zod";
      export const schemas = {
        zod: z.string().regex(/^[a-z]+$/i).regex(/^..$/).refine(Boolean).optional(),
      };`,
  });
  const { schema, omitted } = (await readModule(join(project, "schemas.ts")))[0]!;
  expect(omitted!.toSorted()).toEqual(["a refinement", "the pattern /^[a-z]+$/i"]);
  expect(["AB", "ABC"].map((data) => compileSchema(schema)(data).length)).toEqual([0, 1]);
  expect(compareSchemas(schema, schema.replace("a-z", "a-f")).findings).toMatchObject([
    { code: "NOT_COMPARED" },
  ]);
  // Weir 0.7 pushed what zod gives, which has the pattern without its flag.
  const pushed = textOf(
    z
      .string()
      .regex(/^[a-z]+$/i)
      .regex(/^..$/),
  );
  expect(compareSchemas(pushed, schema).findings).toEqual([]);
  expect(compareSchemas(pushed, schema).notes).toContainEqual(expect.stringContaining("The next push"));
});

test("what push recommends for a bigint reads it exactly", async () => {
  const project = projectWith({
    "schemas.ts": 'import { z } from "zod"; export const schemas = { a: z.bigint() };',
  });
  await expect(readModule(join(project, "schemas.ts"))).rejects.toThrow("Use z.coerce.bigint().");
  expect(read(z.object({ id: z.coerce.bigint() }), '{"id":9007199254740993}').data).toEqual({
    id: 9007199254740993n,
  });
});
