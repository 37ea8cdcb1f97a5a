import { execFile } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "vitest";

const ROOT = join(import.meta.dirname, "../..");
const IMPORTS = `
  import { afterAll, beforeAll, describe, test } from "vitest";
  import { watchFile } from ${JSON.stringify(join(ROOT, "test/support/watchdog.ts"))};
  const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
`;
const PASSES = `test("passes", () => {});`;

/** Runs vitest with our reporter on these test files. */
async function runTests(files: Record<string, string>, globalSetup = "export default () => {};") {
  const cwd = realpathSync(mkdtempSync(join(tmpdir(), "weir-run-")));
  using _ = { [Symbol.dispose]: () => rmSync(cwd, { recursive: true, force: true }) };
  const config = {
    globalSetup: "./setup.mjs",
    reporters: [[join(ROOT, "test/support/totals.ts"), {}]],
    experimental: { viteModuleRunner: false, nodeLoader: false },
    maxWorkers: 4,
    cache: false,
  };
  symlinkSync(join(ROOT, "node_modules"), join(cwd, "node_modules"));
  writeFileSync(join(cwd, "vitest.config.mjs"), `export default ${JSON.stringify({ test: config })};`);
  writeFileSync(join(cwd, "setup.mjs"), globalSetup);
  for (const [name, code] of Object.entries(files))
    writeFileSync(join(cwd, `${name}.test.mjs`), IMPORTS + code);
  return await new Promise<{ hasFailed: boolean; stdout: string; stderr: string; closing: string }>(
    (resolve) => {
      execFile(
        process.execPath,
        ["node_modules/vitest/vitest.mjs", "run"],
        { cwd },
        (error, stdout, stderr) =>
          resolve({
            hasFailed: error !== null,
            stdout,
            stderr,
            closing: stdout.trimEnd().split("\n").at(-1)!,
          }),
      );
    },
  );
}

describe.concurrent("a file", () => {
  test("that stops making progress fails by its name, and the others still run", async ({ expect }) => {
    const run = await runTests({
      blocks: `watchFile("blocks", 2000); test("blocks", { timeout: 1 }, () => block(Infinity));`,
      starves: `watchFile("starves", 2000); beforeAll(async () => { for (;;) await null; }); ${PASSES}`,
      loads: `watchFile("loads", 2000); await new Promise(() => {});`,
      passes: PASSES,
    });
    expect(run.stderr).toContain('blocks blocked the event loop in or after the test "blocks"');
    expect(run.stderr).toContain("starves blocked the event loop before its first test");
    expect(run.stderr).toContain("loads did not finish loading");
    expect(run.stdout).toContain(
      "did not finish:\n  blocks.test.mjs\n  loads.test.mjs\n  starves.test.mjs\n",
    );
    expect(run).toMatchObject({ hasFailed: true, closing: "1 passed, 3 failed, 2 skipped" });
  });

  test("may wait, block within a test's own limit, and stop in a debugger", async ({ expect }) => {
    const run = await runTests({
      waits: `watchFile("", 3000); beforeAll(() => new Promise((end) => setTimeout(end, 5000)), 0); ${PASSES}`,
      installs: `watchFile("", 3000); test("installs", { timeout: 60000 }, () => void block(5000));`,
      debugged: `(await import("node:inspector")).open(0); watchFile("", 3000); block(5000); ${PASSES}`,
    });
    expect(run).toMatchObject({ hasFailed: false, closing: "3 passed, 0 failed, 0 skipped" });
  });
});

describe("the closing line", () => {
  test("counts failed hooks, files that cannot load, and processes that die", async ({ expect }) => {
    const run = await runTests({
      hooks: `
        describe("before", () => { beforeAll(() => { throw new Error(); }); ${PASSES} });
        describe("after", () => { afterAll(() => { throw new Error(); }); ${PASSES} });`,
      throws: `throw new Error();`,
      dies: `process.kill(process.pid, "SIGKILL");`,
    });
    expect(run).toMatchObject({ hasFailed: true, closing: "1 passed, 4 failed, 1 skipped" });
  });

  test.for([
    ["a failed global set-up", PASSES, "export default () => { throw new Error(); };"],
    ["a failed global teardown", PASSES, "export default () => () => { throw new Error(); };"],
    ["an interruption", `process.kill(process.ppid, "SIGINT"); await new Promise(() => {});`, undefined],
  ] as const)("counts %s", async ([, code, globalSetup], { expect }) => {
    const run = await runTests({ only: code }, globalSetup);
    expect(run).toMatchObject({ hasFailed: true, closing: expect.stringContaining(" 1 failed") });
  });
});
