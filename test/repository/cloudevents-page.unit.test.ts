import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";

const ROOT = join(import.meta.dirname, "../..");

it("every test file named in docs/reference/cloudevents.md exists", () => {
  const files =
    readFileSync(join(ROOT, "docs/reference/cloudevents.md"), "utf8").match(/[\w./-]+\.test\.ts/g) ?? [];
  expect(files.length).toBeGreaterThan(0);
  expect(files.filter((file) => !existsSync(join(ROOT, file)))).toEqual([]);
});
