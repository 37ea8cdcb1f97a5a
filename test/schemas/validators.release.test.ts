import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { createJiti } from "jiti";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { compareSchemas } from "#json-schema/compare/compare.ts";
import { compileSchema } from "#json-schema/compile.ts";

import { readModule } from "../../cli/event-types/module.ts";
import { parseData } from "../../sdk/schemas/data.ts";
import { type EventSchemas } from "../../sdk/schemas/schema.ts";
import { createProject, type ScratchProject } from "../support/sdk/installed.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { LIBRARIES, type Library, VALUES } from "./validator-cases.ts";

/** A schema as it is pushed, with what the SDK reads of each payload: its data in a list, or nothing. */
interface Case {
  readonly source: string;
  readonly schema: string;
  readonly readings: readonly (readonly unknown[])[];
}

/** What Weir 0.8.0 pushed for an object whose member `a` has the schema that is the key. */
const PUSHED = JSON.parse(readFileSync(join(import.meta.dirname, "validators-0.8.json"), "utf8"));

let project: ScratchProject;
let modules = 0;
beforeAll(async () => {
  project = createProject();
  await project.install(["zod@4.7.4", "valibot@1.6.0", "@valibot/to-json-schema@1.8.1", "arktype@3.0.11"]);
}, INSTALL_MS);
afterAll(() => project[Symbol.dispose]());

async function load(
  library: Library,
  sources: readonly string[],
  payloads: readonly unknown[] = [],
): Promise<Case[]> {
  const name = `schemas-${(modules += 1)}.ts`;
  const members = sources.map((source, index) => `t${index}: ${library.root(source)}`);
  project.write(name, `${library.imports} export const schemas = { ${members.join(",\n")} };`);
  const path = join(project.folder, name);
  const { schemas } = await createJiti(path, { fsCache: false }).import<{ schemas: EventSchemas }>(path);
  return (await readModule(path)).map(({ type, schema }, index) => ({
    source: sources[index]!,
    schema,
    readings: payloads.map((payload) => {
      const dataJson = JSON.stringify(payload);
      const event = parseData({ type, dataJson, data: JSON.parse(dataJson) }, { schemas });
      return "dataError" in event ? [] : [event.data];
    }),
  }));
}

function verdictOf(was: string, is: string): string {
  const { findings, notes } = compareSchemas(was, is);
  return findings.map(({ code }) => code).join() || (notes.length > 0 ? "unchecked" : "safe");
}

describe.each(Object.entries(LIBRARIES))(
  "with the real reader of %s",
  { timeout: 120_000 },
  (name, library) => {
    const sources = [...library.understood, ...library.others];
    const asMember = (source: string): string => library.object(`a: ${source}`);
    const places = {
      member: { wrap: asMember, payloads: VALUES.map((a) => (a === undefined ? {} : { a })) },
      root: { wrap: (source: string) => source, payloads: VALUES.filter((value) => value !== undefined) },
    };

    describe.each(Object.entries(places))("for a %s", (_, { wrap, payloads }) => {
      let cases: Case[];
      beforeAll(async () => void (cases = await load(library, sources.map(wrap), payloads)), 120_000);

      test("a change has a finding if any event is read differently after it", () => {
        const missed = cases.flatMap((was) =>
          cases
            .filter((is) => !isDeepStrictEqual(was.readings, is.readings))
            .map((is) => [was.source, is.source, verdictOf(was.schema, is.schema)] as const)
            .filter(([, , verdict]) => /^(safe|unchecked)$/.test(verdict)),
        );
        expect(missed).toEqual([]);
      });

      test("the catalogue accepts what the reader accepts", () => {
        const rejected = cases.flatMap(({ source, schema, readings }) => {
          const validate = compileSchema(schema);
          return payloads
            .filter((payload, index) => readings[index]!.length > 0 && validate(payload).length > 0)
            .map((payload) => [source, payload]);
        });
        expect(rejected).toEqual([]);
      });
    });

    test("an unchanged schema is safe if it is understood, and a new optional field is no finding", async () => {
      const before = await load(library, sources.map(asMember));
      // In another order, because a library may number its functions.
      const after = (await load(library, sources.toReversed().map(asMember))).toReversed();
      const extended = await load(
        library,
        sources.map((source) => library.object(`a: ${source}, ${library.addition}`)),
      );
      const verdicts = (all: readonly Case[]): string[][] =>
        all.map(({ schema }, index) => [sources[index]!, verdictOf(before[index]!.schema, schema)]);
      expect(verdicts(after)).toEqual(
        sources.map((each) => [each, library.understood.includes(each) ? "safe" : "unchecked"]),
      );
      expect(verdicts(extended)).toEqual(sources.map((each) => [each, "unchecked"]));
    });

    test("what Weir 0.8.0 pushed has no findings against the same schema", async () => {
      const pushed = Object.entries<object>(PUSHED[name]);
      const cases = await load(
        library,
        pushed.map(([source]) => asMember(source)),
      );
      for (const [index, [source, schema]] of pushed.entries()) {
        expect([source, verdictOf(JSON.stringify(schema), cases[index]!.schema)]).toEqual([
          source,
          "unchecked",
        ]);
        expect(compileSchema(JSON.stringify(schema))([])).not.toEqual([]);
      }
    });
  },
);

test.each([
  [
    "Valibot",
    "v.pipe(v.string(), v.regex(/^[a-z]+$/i), v.check(Boolean), v.length(2))",
    'the action "check"',
  ],
  ["ArkType", "type(/^[a-z]+$/i).atMostLength(2).narrow(Boolean)", "a predicate"],
])(
  "the rules of %s that JSON Schema cannot express are named, and the others are checked",
  async (name, source, rule) => {
    const { schema } = (await load(LIBRARIES[name]!, [source]))[0]!;
    expect(JSON.parse(schema)["x-omitted"]).toEqual(["the pattern /^[a-z]+$/i", rule]);
    expect(["AB", "ABC"].map((data) => compileSchema(schema)(data).length)).toEqual([0, 1]);
  },
);

test.each([
  ["zod", "z.url()", "example.com"],
  ["zod", "z.coerce.date()", "soon"],
  ["zod", "z.ipv6()", "10.0.0.1:80"],
  ["zod", "z.iso.duration()", "1.5S"],
  ["zod", "z.string().trim().email()", 1],
  ["Valibot", "v.pipe(v.string(), v.uuid())", "17"],
  ["Valibot", "v.pipe(v.string(), v.isoTimestamp())", "soon"],
])("with %s, the catalogue's %s still rejects %j", async (name, source, value) => {
  const { schema } = (await load(LIBRARIES[name]!, [source]))[0]!;
  expect(compileSchema(schema)(value)).not.toEqual([]);
});

test.each([
  ["v.looseObject({})", "v.object({})", "NOT_COMPARED"],
  ["v.optional(v.number(), Math.random)", "v.optional(v.number(), Math.random)", "unchecked"],
  ['v.pipe(v.string(), v.check(Boolean, "a"))', 'v.pipe(v.string(), v.check(Boolean, "b"))', "unchecked"],
  [
    "v.pipe(v.object({}), v.check(Boolean))",
    "v.pipe(v.object({ a: v.optional(v.any()) }), v.check(Boolean))",
    "unchecked",
  ],
])("from %s to %s is %s", async (was, is, expected) => {
  const [before, after] = await load(LIBRARIES["Valibot"]!, [was, is]);
  expect(verdictOf(before!.schema, after!.schema)).toBe(expected);
});

test.each([
  ["z.union([z.string(), z.number()])", "z.union([z.number(), z.string()])"],
  ["z.string().nullable()", "z.string().or(z.null())"],
  ["z.string().min(1)", 'z.string().min(1).meta({ title: "Name", examples: ["a"], owner: "shop" })'],
  ["z.object({}).or(z.coerce.date())", "z.object({ b: z.int().optional() }).or(z.coerce.date())"],
  ["z.object({}).prefault({})", "z.object({ b: z.int().optional() }).prefault({})"],
])("from %s to %s is safe", async (was, is) => {
  const [before, after] = await load(LIBRARIES["zod"]!, [was, is]);
  expect(verdictOf(before!.schema, after!.schema)).toBe("safe");
});

test("a schema of another library is never safe", async () => {
  const source = '{ "~standard": { ...z.string()["~standard"], vendor: "other" } }';
  const { schema } = (await load(LIBRARIES["zod"]!, [source]))[0]!;
  expect(verdictOf(schema, schema)).toBe("unchecked");
});
