import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, vi } from "vitest";

import { START_MS } from "../support/programs/installed.ts";
import { shell, USER_ENV } from "../support/programs/package.ts";
import { blocksOf } from "../support/markdown.ts";

/** Follows a tutorial as its reader would. Each step takes the page's next block. */
export interface Tutorial {
  /** Takes the block and returns its text. */
  readonly next: (language: string) => string;
  /** Saves the block under the name in its first line. */
  readonly save: (language: string) => void;
  /** Runs the block, or else `commands`, in the terminal that keeps its exported variables. Returns the output. */
  readonly run: (commands?: string) => Promise<string>;
  /** Runs the block in a new terminal until the test ends. Once it has printed `ready`, returns what reads its output. */
  readonly start: (ready: string) => Promise<() => string>;
}

/** Where a tutorial is followed. */
interface Place {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  /** The test's own addresses, by those on the page. */
  readonly addresses: Readonly<Record<string, string>>;
}

/** Opens a page for the current test, which fails unless it takes every block. */
export function openTutorial(page: string, { cwd, env, addresses }: Place): Tutorial {
  const blocks = [...blocksOf(page)];
  onTestFinished(() => expect(blocks).toEqual([]));
  const variables = `${cwd}.variables`;
  writeFileSync(variables, "");
  const patterns = Object.keys(addresses).map((text) => text.replaceAll(/\W/g, "\\$&"));
  const address = new RegExp(patterns.join("|"), "g");

  function next(language: string): string {
    const block = blocks.shift();
    expect(block?.language).toBe(language);
    expect(block!.text.replace(address, ""), "an address that is not the test's").not.toMatch(/:\/\/\w/);
    return block!.text.replace(address, (found) => addresses[found]!).trimEnd();
  }

  return {
    next,
    save(language) {
      const text = next(language);
      writeFileSync(join(cwd, /^(?:\/\/|#) (\S+)\n/.exec(text)![1]!), text);
    },
    run: (commands = next("sh")) =>
      shell(cwd, `set -e; . '${variables}'\n${commands}\nexport -p > '${variables}'`, env).catch(
        (error: Error & { stdout: string }) => {
          throw new Error(`${error.message}\n${error.stdout}`);
        },
      ),
    async start(ready) {
      const commands = next("sh");
      const terminal = spawn("sh", ["-ec", `exec 2>&1\n${commands}`], {
        cwd,
        env: { ...USER_ENV, ...env },
        detached: true,
        stdio: ["ignore", "pipe", "ignore"],
      });
      const closed = once(terminal, "close");
      onTestFinished(async () => {
        // Like Ctrl-C, this reaches the whole process group.
        if (terminal.exitCode === null) process.kill(-terminal.pid!, "SIGINT");
        await closed;
      }, START_MS);
      let output = "";
      terminal.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
      await vi.waitUntil(() => output.includes(ready) || terminal.stdout.closed, START_MS);
      expect(output).toContain(ready);
      return () => output;
    },
  };
}
