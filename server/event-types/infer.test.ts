import * as fc from "fast-check";
import { expect, test } from "vitest";

import { compileSchema } from "#json-schema/compile.ts";
import { inferSchema, thinOut } from "./infer.ts";

function infer(...values: readonly unknown[]): unknown {
  const { $schema: _, ...schema } = JSON.parse(inferSchema(values, 100_000)) as Record<string, unknown>;
  return schema;
}

test("infers types, optional and nullable members, arrays and date-times, but no values", () => {
  const time = "2026-11-01T09:30:00.5+01:00";
  expect(
    infer(
      {
        state: "open",
        price: 1,
        note: null,
        at: time,
        day: time,
        lines: [{ count: 1 }],
        tags: [],
        gone: null,
      },
      { state: "open", price: 1.5, note: "a", at: time, day: "2026-11-01", lines: [], tags: [], gift: true },
    ),
  ).toEqual({
    type: "object",
    properties: {
      state: { type: "string" },
      price: { type: "number" },
      note: { type: ["string", "null"] },
      at: { type: "string", format: "date-time" },
      day: { type: "string" },
      lines: {
        type: "array",
        items: { type: "object", properties: { count: { type: "integer" } }, required: ["count"] },
      },
      tags: { type: "array" },
      gone: {},
      gift: { type: "boolean" },
    },
    required: ["state", "price", "note", "at", "day", "lines", "tags"],
  });
});

test.each([
  ["numbers", [{ 17: 1, 4: 2 }]],
  ["UUIDs", [{ "0b9c6f0e-5a0d-4c57-9d0a-3f1f2f6a7c11": 1 }]],
  ["dates", [{ "2026-11-01": 1, "2026-11-02": 2 }]],
  ["mailboxes", [{ "ada@example.com": 1 }]],
  ["ids with a prefix", [{ user_123: 1, cus_9s6X4zk3Ri8: 2 }]],
  ["short ids that change", [{ u1: 1 }, { u2: 2 }, { u3: 3 }]],
  ["words that never recur", Array.from("abcdefghijklmnopqrstuvwxyz", (letter) => ({ [letter]: 1 }))],
])("an object whose keys are %s is a map", (_, objects) => {
  expect(infer(...objects)).toEqual({ type: "object", additionalProperties: { type: "integer" } });
});

test("names with digits are still fields", () => {
  const address = { line1: "a", line_2: "b", sha256: "c", "+1": 1 };
  expect(infer(address, address)).toMatchObject({ required: Object.keys(address) });
});

test("names with digits are fields even if the object is often empty", () => {
  const latency = { p50: 1, p99: 2 };
  expect(infer(latency, {}, {}, latency)).toMatchObject({ properties: { p50: {}, p99: {} } });
});

test("thins out a sample evenly if it has too many values", () => {
  const texts = Array.from({ length: 8 }, (_, index) => `[${index},0,0]`);
  expect(thinOut(texts, 32)).toEqual(texts);
  expect(thinOut(texts, 8)).toEqual([texts[0], texts[4]]);
  expect(thinOut(texts, 1)).toEqual([texts[0]]);
});

test("leaves out deep levels to stay within the size limit", () => {
  const wide = (value: unknown) => Object.fromEntries(Array.from("abcdefgh", (key) => [key, value]));
  const value = wide(wide(wide(wide(1))));
  const schema = inferSchema([value], 20_000);
  expect(schema.length).toBeLessThan(20_000);
  expect(compileSchema(schema)({ ...value, a: 1 })).toHaveLength(1);
  expect(compileSchema(schema)(value)).toEqual([]);
});

test("every sampled value matches the result", async () => {
  const key = fc.constantFrom("a", "b", "7", "u1", "", "__proto__", "constructor", "$ref", "a/b~");
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(null, true, 1, 1.5, 1e300, "", "2026-11-01T09:30:00Z", "2026-02-30T09:30:00Z"),
      fc.array(tie("value"), { maxLength: 3 }),
      fc.dictionary(key, tie("value"), { maxKeys: 4 }),
    ),
  }));
  await fc.assert(
    fc.property(fc.array(value, { minLength: 1, maxLength: 6 }), (generated) => {
      const values = JSON.parse(JSON.stringify(generated)) as unknown[];
      expect(values.flatMap(compileSchema(inferSchema(values, 100_000)))).toEqual([]);
    }),
  );
});
