import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const root = join(import.meta.dirname, "../..");

test("a folder of lib/postgres/ imports only the folders before it in docs/internals/layout.md", () => {
  const [, list] = /only the folders before it:([^.]+)\./.exec(
    readFileSync(join(root, "docs/internals/layout.md"), "utf8"),
  )!;
  const order = list!.match(/[\w-]+/g)!;
  const cwd = join(root, "lib/postgres");
  const files = globSync("*/**/*.ts", { cwd });
  const folderOf = (path: string): string => path.split("/")[0]!;
  expect(new Set(order)).toEqual(new Set(files.map(folderOf)));

  const backwards = files.flatMap((file) =>
    Array.from(readFileSync(join(cwd, file), "utf8").matchAll(/from "(\.[^"]+)"/g), ([, path]) =>
      join(file, "..", path!),
    )
      .filter((target) => !order.slice(0, order.indexOf(folderOf(file)) + 1).includes(folderOf(target)))
      .map((target) => `${file} imports ${target}`),
  );
  expect(backwards).toEqual([]);
});
