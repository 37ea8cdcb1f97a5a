import { type Block, read } from "../support/markdown.ts";

/** The numbered pages under "Getting started", in their order. */
export const GETTING_STARTED: readonly string[] = Array.from(
  read("docs/README.md").matchAll(/^\d\. \[.+?\]\((.+?)\)/gm),
  ([, page]) => `docs/${page}`,
);

/** How a block of the manual is tested. It has one of `prints`, `runBy` and `notRun`. */
export interface Example {
  /** Text that only this block of the page contains. Without it, the entry covers all of the page's blocks. */
  readonly has?: string;
  /** guides.suite.ts runs the block, and its output must match. */
  readonly prints?: RegExp;
  /** Shell commands that prepare what the block assumes. */
  readonly before?: string;
  /** Shell commands that wait for the block's effect, or print it. */
  readonly after?: string;
  /** Replacements for the block's placeholders. */
  readonly replace?: Readonly<Record<string, string>>;
  /** The block runs until it is interrupted, which happens once its output matches. */
  readonly isEndless?: true;
  /** The test that runs the block. */
  readonly runBy?: string;
  /** Why no test runs the block as it is written. */
  readonly notRun?: string;
}

/** Whether a block is code, and not data, output or a diagram. */
export function isExample({ language }: Block): boolean {
  return !["", "text", "json", "yaml", "csv", "ini", "mermaid"].includes(language);
}

/** The entries of blocks that no test runs, for this reason. */
export const notRun = (reason: string, ...blocks: readonly string[]): Example[] =>
  blocks.map((has) => ({ has, notRun: reason }));

/** The entries of blocks that this test runs. */
export const runBy = (test: string, ...blocks: readonly string[]): Example[] =>
  blocks.map((has) => ({ has, runBy: test }));

/** A shell command that waits until an event that matches the filter is stored. */
export const stored = (filter: string): string => `eventually "weir search '${filter}' | grep specversion"`;
