import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { describe, expect, test } from "vitest";

import { compileSchema } from "#json-schema/compile.ts";
import { readDefinitions, writeDefinitions } from "../../cli/event-types/folder.ts";
import { runInProcess } from "../support/cli/command.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { folderWith } from "../support/event-types/tools.ts";

type Files = Readonly<Record<string, unknown>>;

const draft = (name: string) => ({ $schema: `http://json-schema.org/draft-${name}/schema#` });
const DRAFT_2019 = { $schema: "https://json-schema.org/draft/2019-09/schema" };
const text = { type: "string" };
const ref = ($ref: string) => ({ $ref });

/** The schema of a type as `push` would send it. */
async function read(schema: unknown, others: Files = {}): Promise<string> {
  const folder = folderWith({ "types/t.json": { type: "t", schema }, ...others });
  const { files, skipped } = await readDefinitions([join(folder, "types")]);
  expect({ types: files.map(({ type }) => type), skipped }).toEqual({ types: ["t"], skipped: [] });
  expect(files[0]!.schema).not.toMatch(/weir:|weir-types-/);
  return files[0]!.schema;
}

function expectVerdicts(schema: string, valid: unknown, ...invalid: readonly unknown[]): void {
  const validate = compileSchema(schema);
  expect(validate(valid)).toEqual([]);
  expect(invalid.filter((data) => validate(data).length === 0)).toEqual([]);
}

describe("older drafts", () => {
  test.each<[object, unknown, unknown]>([
    [{ ...draft("04"), type: "object" }, {}, 1],
    [{ ...draft("04"), items: { minimum: 1, exclusiveMinimum: true } }, [2], [1]],
    [{ ...draft("04"), maximum: 1, exclusiveMaximum: false }, 1, 2],
    [
      { ...draft("04"), properties: { id: ref("#a") }, definitions: { a: { id: "#a", ...text } } },
      { id: "" },
      { id: 1 },
    ],
    [{ ...draft("04"), ...ref("#/definitions/a"), maxLength: 0, definitions: { a: text } }, "a", 1],
    [{ $schema: "http://json-schema.org/schema#", minimum: 1, exclusiveMinimum: true }, 2, 1],
    [{ $schema: "http://json-schema.org/schema#", exclusiveMinimum: 1 }, 2, 1],
    [{ ...draft("06"), exclusiveMinimum: 1 }, 2, 1],
    [{ ...DRAFT_2019, items: [text, ref("#/items/0")], additionalItems: false }, ["", ""], ["", "", ""]],
    [{ ...DRAFT_2019, type: "array", items: { $recursiveRef: "#" } }, [[]], [[1]]],
    [{ ...DRAFT_2019, $recursiveAnchor: true, type: "array", items: { $recursiveRef: "#" } }, [[]], [[1]]],
  ])("%j accepts %j and not %j", async (schema, valid, invalid) => {
    expectVerdicts(await read(schema), valid, invalid);
  });

  test("a limit that draft-04 does not have is not dropped", async () => {
    await expect(read({ ...draft("04"), exclusiveMinimum: 1 })).rejects.toThrow("must be true or false");
  });

  test.each([
    { ...draft("07"), items: [ref("#/definitions/a")], definitions: { a: { enum: [1] } } },
    { $id: "https://example.com/a", items: ref("b"), $defs: { b: { $id: "b" }, unused: ref("absent.json") } },
  ])("%j, which Weir takes as it is, is not changed", async (schema) => {
    expect(await read(schema)).toBe(JSON.stringify(schema, null, 2));
  });
});

describe("references to files", () => {
  const a = { type: "object", properties: { a: text }, required: ["a"] };
  const id = (path: string) => ({ $id: `https://example.com/v1/${path}` });

  test.each<[string, object, Files, unknown, ...unknown[]]>([
    ["the whole schema", ref("a.json"), { "types/a.json": a }, { a: "" }, {}],
    ["YAML outside the folder", { items: ref("../my%20a.yml") }, { "my a.yml": "type: string" }, [""], [1]],
    ["a file that could be a type's", { items: ref("a.json") }, { "types/a.json": text }, [""], [1]],
    [
      "true and false",
      { prefixItems: [ref("a.json")], items: ref("b.json") },
      { "types/a.json": true, "types/b.json": false },
      [1],
      [1, 1],
    ],
    [
      "with siblings",
      { ...ref("a.json"), required: ["b"], properties: { c: ref("a.json") } },
      { "types/a.json": a },
      { a: "", b: 1, c: { a: "" } },
      { a: "" },
      { b: 1 },
      { a: "", b: 1, c: {} },
    ],
    [
      "a pointer and an anchor",
      { prefixItems: [ref("d.json#/$defs/a~1%25"), ref("d.json#b")] },
      { "types/d.json": { $defs: { "a/%": ref("#/$defs/c"), b: { $anchor: "b", type: "null" }, c: text } } },
      ["", null],
      [1],
      ["", 1],
    ],
    [
      "a cycle",
      ref("a.json"),
      {
        "types/a.json": { type: "array", items: ref("b.json") },
        "types/b.json": { type: "object", additionalProperties: ref("a.json") },
      },
      [{ a: [{}] }],
      [{ a: [1] }],
    ],
    [
      "a path below an $id",
      { ...id("t"), items: ref("links/a") },
      {
        "types/links/a.json": { ...id("links/a"), items: ref("b") },
        "types/links/b.json": { ...id("links/b"), ...text },
      },
      [[""]],
      [[1]],
    ],
    [
      "an $id",
      { items: ref("urn:example:a#/properties/a") },
      { "types/shared/x.json": { $id: "urn:example:a", ...a } },
      [""],
      [1],
    ],
    [
      "OpenAPI",
      ref("api.json#/components/schemas/A"),
      {
        "types/api.json": {
          openapi: "3.1.0",
          paths: ref("absent.json"),
          components: {
            schemas: {
              A: { items: ref("#/components/schemas/default") },
              default: ref("#/components/schemas/B"),
              B: text,
            },
          },
        },
      },
      [""],
      [1],
    ],
    [
      "other drafts",
      ref("a.json"),
      {
        "types/a.json": { ...draft("04"), items: [ref("b.json"), ref("#/items/0")] },
        "types/b.json": { minimum: 1, exclusiveMinimum: true },
      },
      [2, 2],
      [1],
      [2, 1],
    ],
    [
      "beside data with a $ref",
      { items: ref("a.json"), contains: { const: ref("a.json") } },
      { "types/a.json": { properties: { $ref: text } } },
      [ref("a.json")],
      [{}],
      [ref("a.json"), { $ref: 1 }],
    ],
  ])("%s", async (_, schema, files, valid, ...invalid) => {
    expectVerdicts(await read(schema, files), valid, ...invalid);
  });

  test("numbers keep their digits", async () => {
    const file = '{"$schema": "http://json-schema.org/draft-04/schema#", "maximum": 9007199254740993}';
    expect(await read(ref("a.json"), { "types/a.json": file })).toContain("9007199254740993");
  });

  test.each<[object, Files, string]>([
    [ref("a.json#/absent"), { "types/a.json": a }, "is not in the schema"],
    [
      { ...ref("a.json"), $defs: { b: text } },
      { "types/a.json": { items: ref("#/$defs/b") } },
      "a.json#/$defs/b",
    ],
    [ref("a.json"), { "types/a.json": ref("b.json"), "types/b.json": ref("a.json") }, "refers to itself"],
    [ref("a.json"), { "types/a.json": { openapi: "3.1.0" } }, "a.json: This is an OpenAPI"],
    [ref("a.json#/schema"), { "types/a.json": { type: "a", schema: a } }, "this type's file"],
    [ref("a.json"), { "types/a.json": draft("03") }, "is not a draft"],
    [ref("../a.txt"), { "a.txt": a }, "is not in the schema"],
  ])("%j with %j is rejected", async (schema, files, message) => {
    await expect(read(schema, files).then(compileSchema)).rejects.toThrow(message);
  });

  test("nothing is fetched", async () => {
    let requests = 0;
    await using server = createServer((_, response) => response.end(`{"minimum": ${++requests}}`));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const remote = ref(`http://127.0.0.1:${(server.address() as AddressInfo).port}/a.json`);
    const schema = await read({ allOf: [ref("a.json"), remote] }, { "types/a.json": remote });
    expect(() => compileSchema(schema)).toThrow("Weir fetches nothing");
    expect(requests).toBe(0);
  });
});

describe("a folder", () => {
  test("has its skipped files listed, except documentation", async () => {
    const names = ["README.md", "LICENSE", ".gitkeep", "a.json5", "old/b.yaml.bak"];
    const files = {
      ...Object.fromEntries(names.map((name) => [name, ""])),
      "c.json": draft("07"),
      "t.YML": "type: t",
    };
    const { skipped } = await readDefinitions([folderWith(files)]);
    expect(skipped.map(({ path }) => basename(path))).toEqual(["a.json5", "b.yaml.bak", "c.json"]);
  });

  test("with only plain schemas is an error", async () => {
    await expect(readDefinitions([folderWith({ "c.json": draft("07") })])).rejects.toThrow(
      'belongs under "schema"',
    );
  });

  test("is updated in place, and a schema that is the same keeps its references", async () => {
    const yaml = "# Why.\ntype: a\nschema:\n  $ref: s.json # Shared.\n";
    const schema = { ...draft("04"), items: ref("s.json") };
    const folder = folderWith({ "x.yaml": yaml, "y.json": { type: "b", schema }, "s.json": text });
    const content = (name: string): string => readFileSync(join(folder, name), "utf8");
    const { files } = await readDefinitions([folder]);
    expect(await writeDefinitions(folder, files, true)).toEqual({ written: [], others: [] });

    const changed = files.map((file) => ({ ...file, public: true }));
    await writeDefinitions(folder, [...changed, { ...files[0]!, type: "s" }], true);
    expect(content("x.yaml")).toBe(`${yaml}public: true\n`);
    expect(JSON.parse(content("y.json"))).toMatchObject({ public: true, schema });
    expect(readdirSync(folder).toSorted()).toEqual(["s-2.json", "s.json", "x.yaml", "y.json"]);

    await writeDefinitions(folder, [{ ...files[0]!, schema: '{"type": "null"}' }], false);
    expect(content("x.yaml")).toBe('# Why.\ntype: a\nschema:\n  type: "null"\npublic: false\n');
  });
});

test.each([
  [{ openapi: "3.0.0", info: {}, components: { schemas: { A: text } } }, "OpenAPI"],
  [{ swagger: "2.0", definitions: { A: text } }, "OpenAPI"],
  [{ ...draft("04"), definitions: { A: text } }, "only definitions"],
  [{ description: "A sample", total: 1 }, 'it has "total"'],
])("check rejects %j, which is not a schema", async (schema, message) => {
  const folder = folderWith({ "plain.json": schema, "t.json": { type: "t", schema } });
  for (const args of [[join(folder, "plain.json"), "--type", "t"], [join(folder, "t.json")]]) {
    const run = await runInProcess([
      "types",
      "check",
      ...args,
      "--url",
      `http://${CLOSED_ADDRESS}`,
      "--token",
      "t",
    ]);
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
  }
});
