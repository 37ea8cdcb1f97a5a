import { join } from "node:path";
import { expect, onTestFinished, vi } from "vitest";

import { type Child, startChild } from "../../../dev/process/child.ts";
import { shell, USER_ENV } from "./package.ts";

/** The command, in a project that has installed the package. */
export const WEIR = "node_modules/.bin/weir";
/** The time limit for starting or stopping a process. */
export const START_MS = 120_000;

/** Starts an installed `weir`, and stops it when the test ends. */
export async function start(cwd: string, command: string, env: NodeJS.ProcessEnv): Promise<Child> {
  const child = await startChild({
    name: `weir ${command}`,
    command: join(cwd, WEIR),
    args: command.split(" "),
    cwd,
    env: { ...USER_ENV, ...env },
    logFile: join(cwd, `${command}.log`),
  });
  onTestFinished(() => child.stop(), START_MS);
  return child;
}

/** Runs a line of sh until it prints this text. */
export async function expectEventually(cwd: string, line: string, text: string, env = {}): Promise<void> {
  const check = async (): Promise<void> => expect(await shell(cwd, line, env)).toContain(text);
  await vi.waitFor(check, { timeout: 60_000, interval: 500 });
}
