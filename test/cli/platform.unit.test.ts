import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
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
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${report}` };
  const { pid, stdout } = spawnSync(process.execPath, [WEIR, "server"], { env, encoding: "utf8" });
  expect(JSON.parse(stdout.trim().split("\n").at(-1)!)).toEqual([pid, nodeFlags("server")]);
});

test("a package that was packed without its build says so", () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-empty-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  copyFileSync(WEIR, join(folder, "weir.mjs"));
  expect(spawnSync(process.execPath, ["weir.mjs"], { cwd: folder, encoding: "utf8" })).toMatchObject({
    status: 2,
    stderr: expect.stringContaining("without --ignore-scripts") as string,
  });
});
