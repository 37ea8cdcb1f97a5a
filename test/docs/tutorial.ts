import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { expect, onTestFinished, vi } from "vitest";

import { quote } from "../../dev/launcher/panel.ts";
import { START_MS } from "../support/programs/installed.ts";
import { USER_ENV } from "../support/programs/package.ts";
import { blocksOf } from "../support/markdown.ts";

/** Commands that a terminal is running. */
export interface Job {
  /** What they have printed so far, on both streams. */
  readonly output: () => string;
  /** Waits until the output has the lines of `sample` in order. In a sample, "…" stands for any text. */
  readonly shows: (sample: string) => Promise<void>;
  /** Resolves with the exit code. */
  readonly ended: Promise<number | null>;
  /** Presses Ctrl-C, and resolves with the exit code. */
  readonly interrupt: () => Promise<number | null>;
}

/** A reader's terminal, which keeps its current folder and its exported variables from one job to the next. */
export interface Terminal {
  /** Starts commands, which stop at the first failure, and at the latest when the test ends. */
  readonly start: (commands: string) => Job;
  /** Runs commands that must succeed, or end with `exitCode`. Returns their output. */
  readonly run: (commands: string, exitCode?: number) => Promise<string>;
  /** Like `run`, on a pseudo-terminal, where `weir` prints text instead of JSON. */
  readonly runOnScreen: (commands: string) => Promise<string>;
}

/** Opens a terminal in `cwd`, which keeps its state in the folder `scratch`. */
export function openTerminal(scratch: string, cwd: string, env: NodeJS.ProcessEnv): Terminal {
  const state = join(scratch, `${randomUUID()}.sh`);
  writeFileSync(state, "");

  function start(commands: string): Job {
    // The handler for SIGINT makes the shell wait for its command, as an interactive shell does.
    const prelude = `exec 2>&1; . '${state}'; cd "$PWD"; trap "export -p > '${state}'" EXIT; trap : INT`;
    const shell = spawn("sh", ["-ec", `${prelude}\n${commands}`], {
      cwd,
      env: { ...USER_ENV, ...env },
      detached: true,
      stdio: ["ignore", "pipe", "ignore"],
    });
    let text = "";
    shell.stdout.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
    const output = (): string => stripVTControlCharacters(text).replaceAll("\r", "");
    const ended = once(shell, "close").then(([code]) => code as number | null);
    const interrupt = (): Promise<number | null> => {
      if (shell.exitCode === null) process.kill(-shell.pid!, "SIGINT");
      return ended;
    };
    onTestFinished(async () => void (await interrupt()), START_MS);
    return {
      output,
      ended,
      interrupt,
      async shows(sample) {
        // After a timeout, the assertion shows the output.
        await vi
          .waitUntil(() => patternOf(sample).test(output()) || shell.stdout.closed, START_MS)
          .catch(() => {});
        expectSample(output(), sample);
      },
    };
  }

  async function run(commands: string, exitCode = 0): Promise<string> {
    const { ended, output } = start(commands);
    const code = await ended;
    expect(code, `${commands}\n${output()}`).toBe(exitCode);
    return output().trim();
  }

  return { start, run, runOnScreen: (commands) => run(`script -qec ${quote(commands)} /dev/null`) };
}

/** Asserts that the output has the lines of `sample` in order. In a sample, "…" stands for any text. */
export function expectSample(output: string, sample: string): void {
  expect(output).toMatch(patternOf(sample));
}

function patternOf(sample: string): RegExp {
  const lines = sample.split("\n").filter((line) => line !== "");
  return new RegExp(lines.map((line) => `^${line.split("…").map(escape).join(".*")}$`).join("[^]*"), "m");
}

const escape = (text: string): string => text.replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&");

/** The code blocks of some pages, which a test takes in order. */
export interface Blocks {
  /** Takes the next block, which must be in this language, and returns its text. */
  readonly next: (language: string) => string;
  /** Takes the next block, and saves it in `folder` under the name in its first line. */
  readonly save: (language: string, folder: string) => void;
}

/** Opens pages for the current test, which fails unless it takes every block. `addresses` replace those on the pages. */
export function openPages(pages: readonly string[], addresses: Readonly<Record<string, string>>): Blocks {
  const blocks = pages.flatMap(blocksOf);
  onTestFinished(({ task }) => {
    if (task.result?.state !== "fail") expect(blocks).toEqual([]);
  });

  function next(language: string): string {
    const block = blocks.shift();
    expect(block).toMatchObject({ language });
    return withAddresses(block!.text, addresses);
  }

  return {
    next,
    save(language, folder) {
      const text = next(language);
      writeFileSync(join(folder, /^(?:\/\/|#) (\S+)\n/.exec(text)![1]!), `${text}\n`);
    },
  };
}

/** Puts the test's own addresses into a block, which must have no others. */
function withAddresses(text: string, addresses: Readonly<Record<string, string>>): string {
  const address = new RegExp(Object.keys(addresses).map(escape).join("|"), "g");
  const result = text.replace(address, (found) => addresses[found]!).trimEnd();
  expect(result, "an address that is not the test's").not.toMatch(
    /:\/\/(?!(\w+:\w+@)?127\.0\.0\.1:(?!8080|3000\b))\w/,
  );
  return result;
}
