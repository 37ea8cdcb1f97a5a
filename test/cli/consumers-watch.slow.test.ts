import { tmpdir } from "node:os";
import { stripVTControlCharacters } from "node:util";

import { expect, onTestFinished, test } from "vitest";

import { startWeir } from "../support/weir.ts";
import { runWithEnv, startCommand } from "../support/cli/command.ts";

/** Allows for process start-up on a busy machine. */
const STARTUP = { timeout: 60_000 };

test("--watch keeps a terminal up to date across a server restart, until Ctrl-C", async () => {
  await using weir = await startWeir();
  const { group } = weir;
  const options = { cwd: tmpdir(), env: { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() } };
  const run = (...args: readonly string[]) => runWithEnv(options.env, ["consumers", ...args]);
  await run("stop", group, "--wait", "0");
  const watching = startCommand(["consumers", "--watch"], { ...options, isOnTerminal: true });
  onTestFinished(() => watching.type("\u0003"));
  const screen = (): string => stripVTControlCharacters(watching.written.split("\u001b[H\u001b[J").at(-1)!);
  await expect
    .poll(screen, STARTUP)
    .toMatch(new RegExp(`^npx @bufbuild.buf curl .*\\s+group .*\\s+${group} +STOPPED`));
  weir.server.kill();
  await expect.poll(screen, STARTUP).toContain(`Cannot reach ${weir.baseUrl}`);
  await weir.restartServer();
  await expect.poll(screen, STARTUP).toMatch(new RegExp(`${group} +STOPPED`));
  await run("start", group, "--wait", "0");
  await expect.poll(screen, STARTUP).toMatch(new RegExp(`${group} +RUNNING`));
  watching.type("\u0003");
  expect((await watching.ended).code).toBe(0);
}, 120_000);
