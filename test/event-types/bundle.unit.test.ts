import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";

import { compileSchema } from "#json-schema/compile.ts";
import { typeOf } from "#json-schema/type-of.ts";
import { bundleSchema } from "../../cli/event-types/bundle.ts";
import { folderWith } from "../support/event-types/tools.ts";

const NAMES = ["a.json", "b.json", "c.json"];
const FRAGMENTS = ["#", "#/$defs/x", "#/$defs/xy", "#/$defs/x/properties/p", "#/properties/q"];

const type = fc.constantFrom("object", "string", ["object", "null"], ["object", "string"]);
const $ref = fc
  .tuple(fc.constantFrom("", ...NAMES), fc.constantFrom(...FRAGMENTS))
  .map((parts) => parts.join(""));
const leaf = fc.oneof(
  fc.record({ $ref }),
  fc.record({ $ref, required: fc.constant(["q"]) }),
  fc.record({ type }),
);
const properties = fc.record({ p: leaf, q: leaf });
const object = fc.record({ type, properties, required: fc.subarray(["p"]) });
const file = fc.record({ properties, $defs: fc.record({ x: object, xy: fc.oneof(object, leaf) }) });
const { data } = fc.letrec((tie) => ({
  data: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom("", null),
    ...[1, 2].map(() => fc.record({ p: tie("data"), q: tie("data") }, { requiredKeys: [] })),
  ),
}));

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
}
type Files = Readonly<Record<string, Schema>>;

function follow(files: Files, from: string, reference: string): readonly [string, Schema] {
  const [name, pointer] = reference.split("#") as [string, string];
  const keys = pointer.split("/").slice(1);
  return [name || from, keys.reduce((parent, key) => (parent as Files)[key]!, files[name || from]!)];
}

function matches(files: Files, name: string, schema: Schema, value: unknown): boolean {
  const { $ref, type = typeOf(value), required = [], properties = {} } = schema;
  if ($ref !== undefined && !matches(files, ...follow(files, name, $ref), value)) return false;
  if (![type].flat().includes(typeOf(value))) return false;
  if (typeOf(value) !== "object") return true;
  const members = new Map(Object.entries(value as object));
  return (
    required.every((key) => members.has(key)) &&
    [...members].every(([key, member]) => matches(files, name, properties[key] ?? {}, member))
  );
}

/** Whether references lead from one to the next without end. */
function isLoop(files: Files, name: string, { $ref }: Schema, depth = 0): boolean {
  return $ref !== undefined && (depth > 20 || isLoop(files, ...follow(files, name, $ref), depth + 1));
}

test("a bundle accepts the same data as its files", async () => {
  const samples = fc.array(data, { minLength: 30, maxLength: 30 });
  const files = fc.record({ "a.json": file, "b.json": file, "c.json": file });
  await fc.assert(
    fc.property(files, leaf, samples, async (files, start, samples) => {
      const references = NAMES.flatMap((name) => FRAGMENTS.map((fragment) => name + fragment));
      fc.pre(!references.some(($ref) => isLoop(files, "", { $ref })));
      const root = { ...start, ...("$ref" in start && { $ref: start.$ref.replace(/^#/, "a.json#") }) };
      const { schema } = await bundleSchema(root, join(folderWith(files), "t.json"));
      const validate = compileSchema(JSON.stringify(schema));
      expect(samples.map((sample) => validate(sample).length === 0)).toEqual(
        samples.map((sample) => matches(files, "", root, sample)),
      );
    }),
    { numRuns: 60 },
  );
});
