import { execFile, execFileSync } from "node:child_process";
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";

import { readResults, resultsPathOf } from "../../dev/release-tier/results.ts";
import { RELEASE_PROJECTS, runReleaseTier } from "../../dev/release-tier/run.ts";

/** The body of each file's test. `runs` counts that file's runs, and begins at 1. */
const TESTS = {
  steady: "",
  race: "expect(runs).toBeGreaterThan(1);",
  broken: "expect(runs).toBeGreaterThan(2);",
  unhandled: 'if (runs === 1) Promise.reject(new Error("late")); await new Promise(setImmediate);',
  killed: 'if (runs === 1) process.kill(process.pid, "SIGKILL");',
  interrupting: `await vi.waitFor(() => expect(readFileSync(process.env.WEIR_TEST_RESULTS, "utf8")).toContain("hasPassed"), 30_000);
    process.kill(process.ppid, "SIGKILL");`,
};

/** A repository whose release tier has a file for each of these tests. */
function createRepository(names: readonly (keyof typeof TESTS)[]) {
  const root = realpathSync(mkdtempSync(join(tmpdir(), "weir-tier-")));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const write = (file: string, text: string) => writeFileSync(join(root, file), text);
  const git = (...args: string[]) =>
    execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], {
      cwd: root,
    });
  const commit = () => git("commit", "--quiet", "--allow-empty", "-m", "test");
  symlinkSync(join(import.meta.dirname, "../../node_modules"), join(root, "node_modules"));
  write(".gitignore", "node_modules\n*.runs\n");
  const projects = RELEASE_PROJECTS.map((name) => ({
    test: { name, testTimeout: 40_000, include: name === "release" ? ["*.test.mjs"] : [] },
  }));
  const config = { test: { cache: false, maxWorkers: 2, projects } };
  write("vitest.config.mjs", `export default ${JSON.stringify(config)};`);
  for (const name of names)
    write(
      `${name}.test.mjs`,
      `import { appendFileSync, readFileSync, statSync } from "node:fs";
      import { expect, test, vi } from "vitest";
      test("${name}", async () => {
        const file = import.meta.dirname + "/${name}.runs";
        appendFileSync(file, "x");
        const runs = statSync(file).size;
        ${TESTS[name]}
      });`,
    );
  git("init", "--quiet");
  git("add", "--all");
  commit();

  // The tier sets these, and other files share this process.
  for (const name of ["WEIR_TEST_RESULTS", "WEIR_TEST_INTEROP"]) vi.stubEnv(name, "");
  onTestFinished(() => void vi.unstubAllEnvs());
  const runNode = (args: readonly string[]) =>
    new Promise<number>((resolve) =>
      execFile(process.execPath, args, (error) => resolve(error?.signal ? 137 : Number(error?.code ?? 0))),
    );
  const runsOf = (name: string): number => {
    const file = join(root, `${name}.runs`);
    return existsSync(file) ? readFileSync(file).length : 0;
  };
  return {
    root,
    write,
    commit,
    run: () => runReleaseTier(root, runNode),
    runs: () => Object.fromEntries(names.map((name) => [name, runsOf(name)])),
    results() {
      const { missing, passedOnlyAlone } = readResults(resultsPathOf(root)!);
      return {
        missing: missing?.map(({ file }) => file),
        alone: passedOnlyAlone.map(({ file }) => file).toSorted(),
      };
    },
  };
}

test("reruns each failure alone, and the next run at that commit skips what has passed", async () => {
  const tier = createRepository(["steady", "race", "broken", "unhandled", "killed"]);
  const alone = ["killed.test.mjs", "race.test.mjs", "unhandled.test.mjs"];
  expect(await tier.run()).toBe(1);
  expect(tier.runs()).toEqual({ steady: 1, race: 2, broken: 2, unhandled: 2, killed: 2 });
  expect(tier.results()).toEqual({ missing: ["broken.test.mjs"], alone });

  expect(await tier.run()).toBe(0);
  expect(tier.runs()).toEqual({ steady: 1, race: 2, broken: 3, unhandled: 2, killed: 2 });
  expect(tier.results()).toEqual({ missing: [], alone });
});

test("a pass counts only for its own commit", async () => {
  const tier = createRepository(["steady"]);
  expect(await tier.run()).toBe(0);
  tier.commit();
  expect(tier.results().missing).toBeUndefined();
  expect(await tier.run()).toBe(0);
  tier.write("uncommitted.ts", "");
  expect(await tier.run()).toBe(1);
  expect(tier.runs()).toEqual({ steady: 2 });
});

test("an interrupted run ends at once, and has not passed", async () => {
  const tier = createRepository(["steady"]);
  const interrupted = vi.fn<() => Promise<number>>(async () => 130);
  expect(await runReleaseTier(tier.root, interrupted)).toBe(130);
  expect(interrupted).toHaveBeenCalledOnce();
  expect(tier.results().missing).toEqual(["steady.test.mjs"]);
});

test("an unhandled error fails its file, even if the run never ends", async () => {
  const tier = createRepository(["unhandled", "interrupting"]);
  expect(await tier.run()).toBe(137);
  expect(tier.results().missing).toContain("unhandled.test.mjs");
});
