import { type Command } from "commander";
import { expect, test } from "vitest";

import { unknownVariables } from "#runtime/config.ts";
import { loadCommands } from "../support/cli/load-commands.ts";
import { GETTING_STARTED, isExample } from "./example.ts";
import { EXAMPLES } from "./examples.ts";
import { blocksOf, FILES, PAGES, proseOf, read } from "../support/markdown.ts";

/** The changelog and the upgrade steps of releases may name commands and settings of other versions. */
const MANUAL = PAGES.filter((page) => page !== "CHANGELOG.md" && !page.includes("/upgrading-"));

const weir = await loadCommands();
weir.command("help");

/** A page's shell blocks and inline code, without quoted text and comments. */
function codeOf(page: string): string {
  const blocks = blocksOf(page).flatMap(({ language, text }) => (language === "sh" ? [text] : []));
  const spans = Array.from(proseOf(page).matchAll(/`([^`]+)`/g), ([, span]) => span!.replaceAll("\n", " "));
  return [...blocks, ...spans].join("\n").replaceAll(/'[^'\n]*'| # .*/g, "");
}

/** Whether these arguments name a command of `weir`, and only flags that it has. */
function exists(args: string): boolean {
  const words = args.trim().split(/ +/);
  let command: Command = weir;
  const flags = ["--help"];
  for (const word of words) {
    if (command.commands.length === 0 || !/^[a-z]/.test(word)) break;
    const subcommand = command.commands.find((each) => each.name() === word);
    if (subcommand === undefined) return false;
    command = subcommand;
    flags.push(...command.options.map(({ long }) => long!));
  }
  return words.every((word) => !word.startsWith("--") || flags.includes(word.split("=")[0]!));
}

test("every example is run, or test/docs/examples.ts says why not", () => {
  const unlisted = PAGES.flatMap((page) =>
    blocksOf(page)
      .filter(isExample)
      .filter(({ text }) => !EXAMPLES[page]?.some(({ has }) => has === undefined || text.includes(has)))
      .map(({ text }) => ({ page, text })),
  );
  expect(unlisted).toEqual([]);
});

test("every buf curl command has the flag that older releases of buf need for an http:// address", () => {
  const commands = MANUAL.flatMap(blocksOf).flatMap(({ text }) => text.match(/\bbuf curl .*/g) ?? []);
  expect(commands).not.toEqual([]);
  expect(commands.filter((command) => !command.includes("--http2-prior-knowledge"))).toEqual([]);
});

test("every entry in test/docs/examples.ts selects one block, and names a test that exists", () => {
  const stale = Object.entries(EXAMPLES).flatMap(([page, examples]) =>
    examples
      .filter(({ has, runBy }) => {
        const isOne =
          has === undefined || blocksOf(page).filter(({ text }) => text.includes(has)).length === 1;
        return !isOne || (runBy !== undefined && !FILES.includes(runBy));
      })
      .map((example) => ({ page, ...example })),
  );
  expect(stale).toEqual([]);
});

test("every weir command and flag in the manual exists", () => {
  const uses = MANUAL.flatMap((page) =>
    Array.from(
      codeOf(page).matchAll(/(?<![\w./=:@-])weir (?:-- )?([a-z][a-z-]*(?![\w/.-])[^\n|&;)>]*)/g),
      ([, args]) => ({ page, args: args! }),
    ),
  );
  expect(uses.length).toBeGreaterThan(100);
  expect(uses.filter(({ args }) => !exists(args))).toEqual([]);
  expect(["serch", "outbox lst", "search --colour"].filter(exists)).toEqual([]);
});

test("every npm script in the manual exists", () => {
  const scriptsFor = (page: string): object => {
    const isAboutStarter = [...GETTING_STARTED, "examples/starter/README.md"].includes(page);
    return JSON.parse(read(isAboutStarter ? "examples/starter/package.json" : "package.json")).scripts;
  };
  const uses = MANUAL.flatMap((page) =>
    Array.from(codeOf(page).matchAll(/\bnpm run (?:--silent )?([a-z][\w:]*)/g), ([, name]) => ({
      page,
      name,
    })),
  );
  expect(uses.filter(({ page, name }) => !(name! in scriptsFor(page)))).toEqual([]);
});

test("the quick starts in the READMEs have the commands of the first page of Getting started", () => {
  const commandsOf = (page: string) => blocksOf(page).filter(({ language }) => language === "sh");
  const commands = commandsOf(GETTING_STARTED[0]!);
  expect(commandsOf("README.md").slice(1, 4)).toEqual(commands);
  expect(commandsOf("examples/starter/README.md")).toEqual(commands.slice(-1));
});

test("every setting in the manual exists", () => {
  const names = MANUAL.flatMap((page) => read(page).match(/\bWEIR_[A-Z_]*[A-Z]\b/g) ?? []);
  // These belong to the runbook's own commands and to the tests.
  const settings = names.filter((name) => !["WEIR_WORKERS_URL", "WEIR_FUZZ_SEED"].includes(name));
  expect(unknownVariables(Object.fromEntries(settings.map((name) => [name, "set"])))).toEqual([]);
});

test("the manual never has npx fetch the unrelated packages weir and buf", () => {
  expect(MANUAL.filter((page) => /\bnpx (weir|buf)\b/.test(read(page)))).toEqual([]);
});
