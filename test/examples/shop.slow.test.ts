import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

import { schemas } from "../../examples/shop/schemas.ts";
import { createTestOutbox } from "../../sdk/testing.ts";
import { read, ROOT } from "../support/markdown.ts";

test("the shop's own tests pass without a Weir", async () => {
  const { stdout } = await promisify(execFile)("npm", ["run", "shop:test"], { cwd: ROOT });
  expect(stdout).toContain("pass 3");
});

test("the shop's messages are generated from shop.proto", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-shop-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  await promisify(execFile)("buf", ["generate", "--output", folder], { cwd: join(ROOT, "examples/shop") });
  expect(read("examples/shop/gen/shop_pb.ts")).toBe(readFileSync(join(folder, "gen/shop_pb.ts"), "utf8"));
});

test.each(Object.keys(schemas))("the message of %s has the JSON of its catalogue entry", async (type) => {
  const { example } = JSON.parse(read(`examples/shop/event-types/${type}.json`)) as { example: object };
  const outbox = createTestOutbox<unknown>({ schemas });
  await outbox.record(null, { type, source: "/shop", data: example });
  expect(JSON.parse(outbox.recorded[0]!.dataJson!)).toEqual(example);
});
