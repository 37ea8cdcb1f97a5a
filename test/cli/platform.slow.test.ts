import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { getCompileCacheDir } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { decodeJwt } from "jose";
import { expect, onTestFinished, test } from "vitest";

import { nodeFlags } from "../../dev/launcher/node-flags.ts";

const WEIR = join(import.meta.dirname, "../../cli/weir.mjs");

test("a script receives the command's options, through npm run weir", () => {
  const env = { ...process.env, WEIR_JWT_ISSUER: "weir-dev", WEIR_JWT_SECRET: "s".repeat(32) };
  const args = ["run", "--silent", "weir", "--", "token", "--scope", "events.read", "--sub=-a b"];
  const token = execFileSync("npm", args, { cwd: import.meta.dirname, env, encoding: "utf8" });
  expect(decodeJwt(token.trim())).toMatchObject({ scope: "events.read", sub: "-a b" });
});

test("a script receives the command's arguments, and its exit code comes back", () => {
  expect(spawnSync(process.execPath, [WEIR, "partition", "2026-13"], { encoding: "utf8" })).toMatchObject({
    status: 1,
    stderr: expect.stringContaining("Invalid month: 2026-13") as string,
  });
});

test("weir server becomes the server, with the same process id and the launcher's Node.js flags", () => {
  const report = "console.log(JSON.stringify([process.pid,process.execArgv]))";
  // Loading the server's sources would take seconds.
  const exitInServer = "if(process.argv[1].endsWith('server/main.ts'))process.exit()";
  const env = {
    NODE_COMPILE_CACHE: getCompileCacheDir(),
    NODE_OPTIONS: `--import=data:text/javascript,${report};${exitInServer}`,
  };
  const { pid, stdout } = spawnSync(process.execPath, [WEIR, "server"], { env, encoding: "utf8" });
  expect(JSON.parse(stdout.trim().split("\n").at(-1)!)).toEqual([pid, nodeFlags("server")]);
});

test("weir serve tunes the memory allocator, unless its environment already does", () => {
  const report = "console.log(process.env.MALLOC_MMAP_THRESHOLD_,process.env.MALLOC_ARENA_MAX)";
  const exitInServe = "if(process.argv[1].endsWith('serve/main.ts'))process.exit()";
  const env = {
    MALLOC_ARENA_MAX: "8",
    NODE_COMPILE_CACHE: getCompileCacheDir(),
    NODE_OPTIONS: `--import=data:text/javascript,${report};${exitInServe}`,
  };
  const { stdout } = spawnSync(process.execPath, [WEIR, "serve"], { env, encoding: "utf8" });
  expect(stdout.trim().split("\n").at(-1)).toBe("262144 8");
});

test("a package that was packed without its build says so", () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-empty-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const path of ["cli/weir.mjs", "lib/runtime/versions"])
    cpSync(join(WEIR, "../..", path), join(folder, path), { recursive: true });
  expect(spawnSync(process.execPath, ["cli/weir.mjs"], { cwd: folder, encoding: "utf8" })).toMatchObject({
    status: 2,
    stderr: expect.stringContaining("without --ignore-scripts") as string,
  });
});

test("weir config --json prints a line for each setting, without secrets", () => {
  const env = {
    WEIR_PORT: "9",
    WEIR_JWT_SECRET: "hunter2",
    WEIR_JWKS_URL: "https://user:hunter2@issuer.example/keys",
  };
  const { stdout } = spawnSync(process.execPath, [WEIR, "config", "--json"], { env, encoding: "utf8" });
  expect(stdout).not.toContain("hunter2");
  expect(
    stdout
      .trim()
      .split("\n")
      .map((line): unknown => JSON.parse(line)),
  ).toEqual(
    expect.arrayContaining([
      { name: "WEIR_PORT", value: "9", isSet: true, isSecret: false },
      { name: "WEIR_HOST", value: "127.0.0.1", isSet: false, isSecret: false },
      { name: "WEIR_JWT_SECRET", value: null, isSet: true, isSecret: true },
    ]),
  );
});
