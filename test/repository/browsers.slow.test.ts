import { execFileSync } from "node:child_process";
import { basename, join, relative } from "node:path";
import { expect, test } from "vitest";

// `npm run check` compiles tsconfig.browsers.json. One package whose types refer to a newer library would make it accept
// anything that Node.js has.

const root = join(import.meta.dirname, "../..");

test("the code for browsers is compiled from its sources, without what only Node.js has", () => {
  const args = ["-p", "tsconfig.browsers.json", "--listFilesOnly"];
  const output = execFileSync(join(root, "node_modules/.bin/tsc"), args, { cwd: root, encoding: "utf8" });
  const files = output.split("\n").map((file) => relative(root, file));
  expect(files).toEqual(expect.arrayContaining(["lib/core/filter/parse.ts", "lib/core/encoding/base64.ts"]));
  expect(files.filter((file) => file.includes("@types/node/"))).toEqual([]);
  const newer = files.map((file) => basename(file)).filter((name) => /^lib\.es(202[5-9]|next)/.test(name));
  expect(newer).toEqual(["lib.esnext.disposable.d.ts"]);
});
