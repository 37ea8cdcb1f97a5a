import { readFileSync } from "node:fs";

import { type Command, CommanderError } from "commander";

import { openOutput } from "../output/output.ts";
import { pathOf, WeirCommand } from "./command.ts";
import { urlOf } from "./connection.ts";
import { UsageError } from "./usage-error.ts";

/** A top-level command. Its module is loaded only when it is used, so start-up time does not grow with the number of commands. */
export type CommandEntry = readonly [
  name: string,
  summary: string,
  load: () => Promise<{ define(command: WeirCommand): void }>,
  heading?: string,
];

/** Lists these commands under a heading in the help. */
export function under(heading: string, entries: readonly CommandEntry[]): CommandEntry[] {
  return entries.map(([name, summary, load]) => [name, summary, load, heading]);
}

/** Commander's own code for a usage error is 1, which our commands use for results such as "not found". */
const USAGE_ERROR = 2;
/** The exit code for a bug in the CLI. No command uses it for anything else. */
export const INTERNAL_ERROR = 70;

const OTHER_COMMANDS = "Other commands:";
const HELP_FLAGS: readonly string[] = ["-h", "--help"];

/** Parses the arguments, runs the command and reports its errors. Resolves with the exit code, and rejects only for a bug. */
export async function runProgram(entries: readonly CommandEntry[], args: readonly string[]): Promise<number> {
  let text = "";
  const program = createProgram((chunk) => (text += chunk));
  const [first = "help"] = args;
  const words = first === "help" ? args.slice(1) : args;
  let command: Command = program;
  for (const [name, summary, load, heading = OTHER_COMMANDS] of entries) {
    const subcommand = program.command(name).summary(summary).helpGroup(heading);
    if (name !== words[0]) continue;
    (await load()).define(subcommand);
    command = findSubcommand(subcommand, words.slice(1));
  }
  // Set last, so that subcommands do not inherit these.
  program
    .enablePositionalOptions()
    .commandsGroup(OTHER_COMMANDS)
    .helpCommand("help [command...]", "Show help for a command");

  try {
    const isKnown = command !== program;
    if (!isKnown && first !== "help") await suggestSubcommands(entries, first, program);
    // Commander's own help command handles only one level, and its --help loses to an invalid option value.
    if (first === "help" || (isKnown && args.some((arg) => HELP_FLAGS.includes(arg)))) command.outputHelp();
    // Without the other arguments, an unknown command is an error even if --help follows it.
    else await program.parseAsync(isKnown ? args : [first], { from: "user" }).catch(ignoreSuccess);
    if (text !== "") await openOutput().write(text);
    return program.exitCode;
  } catch (error) {
    return await report(error, command);
  }
}

/** Help and version text goes to `writeOut`, so that it gets the same error handling as all other output. */
function createProgram(writeOut: (text: string) => void): WeirCommand {
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  return new WeirCommand("weir")
    .description("Run Weir, and send, search and account for its events.")
    .version((JSON.parse(manifest) as { version: string }).version, "-V, --version", "show the version")
    .helpOption("-h, --help", "show this help")
    .configureHelp({ subcommandTerm: (command) => command.name() })
    .configureOutput({
      writeOut,
      outputError: (message, write) => write(improveError(message)),
    })
    .exitOverride()
    .exitCodes({
      0: "success",
      1: "depends on the command; see weir help <command>",
      [USAGE_ERROR]: "invalid arguments",
      3: "the command could not finish, or could not write its output",
      [INTERNAL_ERROR]: "internal error in weir",
    });
}

function improveError(message: string): string {
  if (message.startsWith("error: too many arguments"))
    return `${message}Put quotes around an argument that contains spaces.\n`;
  // Hide the value of a misspelled option, which may be a token.
  return message.replace(/^(error: unknown option '[^=']*)=.*'/s, "$1'");
}

/** Fails if an unknown command is the name of a subcommand. Commander would suggest a similar spelling, such as restore for retry. */
async function suggestSubcommands(
  entries: readonly CommandEntry[],
  word: string,
  program: Command,
): Promise<void> {
  // Loading every command takes long, so an option such as --help must not.
  if (word.startsWith("-")) return;
  const paths: string[] = [];
  for (const [name, , load] of entries) {
    const group = new WeirCommand(name);
    (await load()).define(group);
    if (findSubcommand(group, [word]) !== group) paths.push(`${name} ${word}`);
  }
  if (paths.length === 0) return;
  program.error(
    `error: unknown command '${word}'\n(Did you mean ${paths.length > 1 ? "one of " : ""}${paths.join(", ")}?)`,
  );
}

/** Returns the most deeply nested command that the words name. */
function findSubcommand(command: Command, words: readonly string[]): Command {
  return words.reduce(
    (parent, word) => parent.commands.find((each) => each.name() === word) ?? parent,
    command,
  );
}

/** Commander also throws after it has printed the help or the version. */
function ignoreSuccess(error: unknown): void {
  if (!(error instanceof CommanderError && error.exitCode === 0)) throw error;
}

async function report(error: unknown, command: Command): Promise<number> {
  const name = pathOf(command);
  if (error instanceof UsageError) process.stderr.write(`error: ${error.message}\n`);
  if (error instanceof UsageError || error instanceof CommanderError) {
    process.stderr.write(`\nRun "${name} --help" for usage.\n`);
    return USAGE_ERROR;
  }
  // Imported here because it loads the SDK, which the top-level help does not need.
  const { reportFailure } = await import("./failure.ts");
  const isConnected = command.options.some(({ long }) => long === "--url");
  return reportFailure(error, isConnected ? `${name} at ${urlOf(command.optsWithGlobals())}` : name);
}
