import { inspect } from "node:util";

import { audit, AUDIT_HELP } from "./accounting/audit.ts";
import { consumers, CONSUMERS_HELP } from "./consumers/consumers.ts";
import { EXPORT_HELP, exportEvents } from "./search/export.ts";
import { generate, GENERATE_HELP } from "./ingest/generate.ts";
import { openOutput } from "./output/output.ts";
import { failed, search, SEARCH_HELP } from "./search/search.ts";
import { send, SEND_HELP } from "./ingest/send.ts";
import { tail, TAIL_HELP } from "./tail/tail.ts";
import { UsageError } from "./command/usage-error.ts";
import { where, WHERE_HELP } from "./journey/where.ts";

interface Command {
  readonly run: (args: readonly string[]) => Promise<number>;
  readonly help: string;
  readonly summary: string;
}

const COMMANDS: Readonly<Record<string, Command>> = {
  send: {
    run: send,
    help: SEND_HELP,
    summary: "sends the events of a file, and goes on where it was broken off",
  },
  generate: {
    run: generate,
    help: GENERATE_HELP,
    summary: "makes realistic events, for demonstrations and benches",
  },
  search: {
    run: search,
    help: SEARCH_HELP,
    summary: "finds stored events, as a table or as lines of JSON",
  },
  tail: {
    run: tail,
    help: TAIL_HELP,
    summary: "follows events as they are stored, as rows or as lines of JSON",
  },
  export: {
    run: exportEvents,
    help: EXPORT_HELP,
    summary: "writes stored events with their data, and goes on where it was broken off",
  },
  where: {
    run: where,
    help: WHERE_HELP,
    summary: "tells where an event is, and how it came there",
  },
  audit: {
    run: audit,
    help: AUDIT_HELP,
    summary: "proves that every event on the log is accounted for",
  },
  consumers: {
    run: consumers,
    help: CONSUMERS_HELP,
    summary: "shows how the consumer groups are, and pauses, resumes, stops, starts and restarts them",
  },
};

/** The exit code of what nobody has foreseen: no command gives it a meaning. */
const FAULT = 70;

const HELP = `Usage: weir COMMAND [options]

${Object.entries(COMMANDS)
  .map(([name, { summary }]) => `  ${name.padEnd(10)} ${summary}`)
  .join("\n")}

weir COMMAND --help says more, such as what its exit codes mean. Each command also ends with 3 where its output cannot be
written, such as on a full disk, and with ${FAULT} where weir itself has a fault.
`;

/** The `weir` command: runs what its arguments say and resolves with the exit code. */
export async function main([name = "--help", ...args]: readonly string[]): Promise<number> {
  process.on("uncaughtException", (error) => {
    process.stderr.write(`${inspect(error)}\n`);
    process.exit(FAULT);
  });
  // Whoever writes to standard output is told there; of standard error there is nobody to tell.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  try {
    return await run(name, args);
  } catch (error) {
    if (error instanceof UsageError || isOfParseArgs(error)) {
      return complain(error.message, `weir ${name} --help says what there is.\n`);
    }
    return failed(error, `weir ${name}`);
  }
}

async function run(name: string, args: readonly string[]): Promise<number> {
  if (name === "--help" || name === "-h" || name === "help") return await say(HELP);
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
  if (command === undefined) return complain(`There is no command ${JSON.stringify(name)}.`, HELP);
  if (args.includes("--help") || args.includes("-h")) return await say(command.help);
  return await command.run(args);
}

async function say(text: string): Promise<number> {
  await openOutput().write(text);
  return 0;
}

function complain(message: string, help: string): number {
  process.stderr.write(`${message}\n\n${help}`);
  return 2;
}

function isOfParseArgs(error: unknown): error is Error {
  return error instanceof Error && "code" in error && String(error.code).startsWith("ERR_PARSE_ARGS_");
}
