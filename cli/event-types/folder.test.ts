import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";

import { toDefinition } from "./definition.ts";
import { readDefinitions, writeDefinitions } from "./folder.ts";

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), "weir-types-"))));
afterEach(() => rmSync(folder, { recursive: true }));

const definition = (type: string, more: object = {}) => toDefinition({ type, ...more });

test.each(["utf8", "utf16le"] as const)("reads %s with a byte order mark and CRLF", async (encoding) => {
  writeFileSync(join(folder, "a.json"), '\ufeff{\r\n"type": "é"\r\n}\r\n', encoding);
  expect((await readDefinitions([folder])).files).toMatchObject([{ type: "é" }]);
});

test("neither reads nor prunes hidden files", async () => {
  mkdirSync(join(folder, ".vscode"));
  for (const name of ["._a.json", ".vscode/settings.json"]) writeFileSync(join(folder, name), "\0");
  writeFileSync(join(folder, ".old.json"), '{"type": "old"}');
  expect((await writeDefinitions(folder, [definition("a")], true)).others).toEqual([]);
  expect((await readDefinitions([folder])).files).toMatchObject([{ type: "a" }]);
});

test("avoids the file names that Windows reserves", async () => {
  const definitions = ["aux.power.on", "NUL", "com.acme.a", "console"].map((type) => definition(type));
  await writeDefinitions(folder, definitions, false);
  expect(readdirSync(folder).toSorted()).toEqual([
    "_NUL.json",
    "_aux.power.on.json",
    "com.acme.a.json",
    "console.json",
  ]);
});

test("a large schema or example is not made larger by pulling and pushing it", async () => {
  const example = Array.from({ length: 100_000 }, () => 1);
  const text = JSON.stringify(example);
  await writeDefinitions(folder, [{ ...definition("a"), schema: `{"enum":${text}}`, example: text }], false);
  const [read] = (await readDefinitions([folder])).files;
  expect([read!.schema.length, read!.example.length]).toEqual([text.length + 9, text.length]);
});
