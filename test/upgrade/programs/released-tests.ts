import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { inject } from "vitest";

import { type Edit } from "../../../dev/intended-breaks.ts";
import { CURRENT } from "../../support/programs/released.ts";
import { run } from "../../support/programs/toolchains.ts";

// A release's folder keeps its manual, examples, tests and private modules, so that a refactoring cannot fail them. Only
// what a user can reach is replaced: the SDKs' entry points, the programs and the packages.

/** Node.js follows a link before it resolves a module's imports, so each of these brings the rest of this checkout with it. */
const LINKED = [
  "sdk/gen",
  "cli/weir.mjs",
  "dev/start.mjs",
  "dev/start.ts",
  "serve/main.ts",
  "server/main.ts",
  "workers/main.ts",
  // It sets up the test libraries, which are this checkout's.
  "test/support/each-file.ts",
  // These two pack the checkout that they are in.
  "test/support/programs/package.ts",
  "test/support/sdk/installed.ts",
];
/** The tests build the Python package from a copy of their folder, which leaves out links. */
const COPIED = [
  "proto",
  ...["src", "hatch_build.py", "pyproject.toml", "requirements-dev.txt"].map((name) => `sdk/python/${name}`),
];

/** The sources of the entry points in a release's `exports`, such as `sdk/admin.ts`. */
function entryPointsOf(root: string): string[] {
  const { exports } = JSON.parse(readFileSync(join(root, "sdk/package.json"), "utf8")) as { exports: object };
  const paths = JSON.stringify(exports).match(/(?<=\/dist\/)sdk\/[\w-]+(?=\.js")/g)!;
  return [...new Set(paths)].map((path) => `${path}.ts`);
}

/** Puts this checkout's SDKs and programs in the place of those in a release's folder. */
export function replaceProduct(root: string): void {
  const linked = [...entryPointsOf(root), ...LINKED];
  for (const path of [...linked, ...COPIED]) rmSync(join(root, path), { recursive: true });
  for (const path of linked) symlinkSync(join(CURRENT, path), join(root, path));
  for (const path of COPIED) cpSync(join(CURRENT, path), join(root, path), { recursive: true });
}

/** Changes a file in a release's folder. Throws if the file lacks the text. */
export function applyEdit(root: string, { file, from, to }: Edit): void {
  const text = readFileSync(join(root, file), "utf8");
  if (!text.includes(from)) throw new Error(`The release's ${file} does not contain: ${from}`);
  writeFileSync(join(root, file), text.split(from).join(to));
}

/** Runs one of a release's test files with this run's servers, migrated database and bundled Weir. */
export async function runReleasedTests(root: string, file: string, pattern?: string): ReturnType<typeof run> {
  const config = join(root, `${file}.config.mjs`);
  const provided = ["databaseUrl", "migratedDatabase", "kafkaBrokers"] as const;
  const test = {
    include: [file],
    testNamePattern: pattern,
    setupFiles: ["./test/support/each-file.ts"],
    provide: Object.fromEntries(provided.map((name) => [name, inject(name)])),
    experimental: { viteModuleRunner: false, nodeLoader: false },
    strictTags: false,
    cache: false,
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 60_000,
    hookTimeout: 120_000,
  };
  writeFileSync(config, `export default ${JSON.stringify({ root, test })};`);
  const args = [join(CURRENT, "node_modules/vitest/vitest.mjs"), "run", "--config", config];
  return await run(process.execPath, args, { cwd: root, env: { NO_COLOR: "1" } });
}
