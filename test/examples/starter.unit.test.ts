import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

import { read } from "../support/markdown.ts";

// test/docs/tutorials.release.test.ts runs the whole project.
const FILES = {
  "package.json": '{ "type": "module" }',
  "dev.ts": read("examples/starter/src/dev.ts"),
  "setup.ts": "",
  "billing/main.ts": "",
  "shop/orders.ts": 'export const placeOrder = () => "e";',
  "weir.ts": 'export const baseUrl = "";',
};

test.each([
  ["an API key", "weir_ak_abc", ""],
  ["an admin key, which has no prefix", "a1b2.c3d4.e5f6", ""],
  ["a JWT", "eyJa.eyJb.c", "#token=eyJa.eyJb.c"],
])("the starter's link has a token only if that expires: %s", (_, WEIR_TOKEN, fragment) => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "weir-starter-"));
  for (const [name, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(folder.path, name)), { recursive: true });
    writeFileSync(join(folder.path, name), text);
  }
  const output = execFileSync(process.execPath, ["dev.ts"], { cwd: folder.path, env: { WEIR_TOKEN } });
  expect(String(output)).toContain(`\n/console/event?name=e${fragment}\n`);
});
