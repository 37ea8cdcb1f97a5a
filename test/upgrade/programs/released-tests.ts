import { cpSync, globSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { inject } from "vitest";

import { hasKafkaTag } from "../../support/kafka.ts";
import { CURRENT } from "../../support/programs/released.ts";
import { run } from "../../support/programs/toolchains.ts";
import { tierOf } from "../../support/tiers.ts";
import { DIFFERENCES } from "./differences.ts";

// A release's folder keeps its tests, helpers, examples and private modules, so that a refactoring cannot fail them. Only
// what a user can reach is replaced: the SDKs' entry points, and the programs.

/** Node.js follows a link before it resolves a module's imports, so each of these brings the rest of this checkout with it. */
const LINKED = [
  "sdk/gen",
  "cli/weir.mjs",
  "dev/start.mjs",
  "dev/start.ts",
  "serve/main.ts",
  "server/main.ts",
  "workers/main.ts",
];
/** The tests build the Python package from a copy of their folder, which leaves out links. */
const COPIED = [
  "proto",
  ...["src", "hatch_build.py", "pyproject.toml", "requirements-dev.txt"].map((name) => `sdk/python/${name}`),
];
/** These reach the SDKs through a helper or another process. The longest come first. */
const INDIRECT = [
  "test/sdk/python.slow.test.ts",
  "test/sdk/scenarios/typescript.slow.test.ts",
  "test/examples/*.test.ts",
  "test/outbox/inbox.test.ts",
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

/** A release's test files that use the SDKs' public exports, or run its examples. */
export function findPublicTests(root: string): string[] {
  const entryPoints = entryPointsOf(root);
  const importsEntryPoint = (file: string): boolean =>
    Array.from(readFileSync(join(root, file), "utf8").matchAll(/ from "(\..+)"/g)).some(([, path]) =>
      entryPoints.includes(join(dirname(file), path!)),
    );
  const direct = globSync("{sdk,test/sdk,test/outbox}/**/*.test.ts", { cwd: root }).filter(
    (file) => tierOf(file) !== "release" && !hasKafkaTag(join(root, file)) && importsEntryPoint(file),
  );
  const indirect = INDIRECT.flatMap((pattern) => {
    const files = globSync(pattern, { cwd: root });
    if (files.length === 0) throw new Error(`The release has no ${pattern}. Correct the list INDIRECT.`);
    return files;
  });
  return [...new Set([...indirect, ...direct.toSorted()])];
}

/** The result of one test file. */
export interface Outcome {
  readonly hasSucceeded: boolean;
  readonly passedCount: number;
  /** The full names of the tests that failed. */
  readonly failed: readonly string[];
  readonly output: string;
}

interface Report {
  readonly numPassedTests: number;
  readonly testResults: readonly {
    readonly assertionResults: readonly { readonly fullName: string; readonly status: string }[];
  }[];
}

/** Runs one of a release's test files with this run's PostgreSQL, migrated database and bundled server. */
export async function runReleasedTests(root: string, file: string): Promise<Outcome> {
  const [config, report] = [join(root, `${file}.config.mjs`), join(root, `${file}.json`)];
  const test = {
    include: [file],
    // Linting the release's Python sources says nothing about its users' programs.
    testNamePattern: "^(?!.*passes ruff)",
    setupFiles: ["./test/support/each-file.ts"],
    provide: { databaseUrl: inject("databaseUrl"), migratedDatabase: inject("migratedDatabase") },
    reporters: ["default", ["json", { outputFile: report }]],
    experimental: { viteModuleRunner: false, nodeLoader: false },
    strictTags: false,
    cache: false,
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 60_000,
    hookTimeout: 120_000,
  };
  writeFileSync(config, `export default ${JSON.stringify({ root, test })};`);
  const env = {
    PYTHONPATH: import.meta.dirname,
    PYTEST_PLUGINS: "public_tests",
    WEIR_TEST_DIFFERENCES: JSON.stringify(DIFFERENCES.filter((each) => each.file.endsWith(".py"))),
  };
  const args = [join(CURRENT, "node_modules/vitest/vitest.mjs"), "run", "--config", config];
  const { code, output } = await run(process.execPath, args, { cwd: root, env });
  try {
    const { numPassedTests, testResults } = JSON.parse(readFileSync(report, "utf8")) as Report;
    const failed = testResults
      .flatMap(({ assertionResults }) => assertionResults)
      .flatMap(({ status, fullName }) => (status === "failed" ? [fullName] : []));
    return { hasSucceeded: code === 0, passedCount: numPassedTests, failed, output };
  } catch (cause) {
    throw new Error(`Vitest wrote no report:\n${output}`, { cause });
  }
}
