import { Option } from "commander";

import { type toApiJson } from "../../sdk/admin.ts";
import { type WeirClientOptions, type WeirError, weirErrorOf } from "../../sdk/index.ts";
import { openOutput } from "../output/output.ts";
import { integer } from "./arguments.ts";
import { type WeirCommand } from "./command.ts";
import { confirm } from "./confirm.ts";
import { connect, type ConnectionOptions } from "./connection.ts";
import { Code, hasCode, reportFailure } from "./failure.ts";
import { jsonLine } from "./json.ts";

// What the subcommands that manage resources have in common: --json, --limit, --dry-run, --yes and exit codes.

/** A message of Weir's API. */
type Message = Parameters<typeof toApiJson>[0];

/** What a subcommand runs with. */
export interface SubcommandContext<Client, Options> {
  readonly client: Client;
  readonly url: string;
  readonly options: Options & { readonly json?: true };
  /** Returns the text, or with --json one line for each message. */
  format(this: void, messages: readonly Message[], text: string): string;
  /** Prints what `format` returns. */
  print(this: void, messages: readonly Message[], text: string): Promise<void>;
}

/** Adds --json, the connection options and the handler. `run` resolves with the exit code, or with nothing for 0. */
export type Handle<Client> = <Options, Args extends unknown[]>(
  command: WeirCommand,
  scopes: string,
  run: (context: SubcommandContext<Client, Options>, ...args: Args) => Promise<number | void>,
  exitCodes?: Readonly<Record<number, string>>,
) => void;

export const EXIT_CODES = {
  0: "done",
  1: "not found, or not possible in the current state",
  2: "invalid arguments",
  3: "the call failed",
};

/** Describes a command whose default subcommand is `list`, and returns a function that adds a subcommand to it. */
export function defineGroup(
  group: WeirCommand,
  description: string,
): (name: string, description: string) => WeirCommand {
  group.description(description).defaultSubcommand("list").helpCommand(false).exitCodes(EXIT_CODES);
  return (name, text) => group.command(name).description(text);
}

const JSON_HELP = "print one line of JSON for each result, as the API returns it";

/**
 * Returns the {@link Handle} for subcommands that use one kind of client.
 *
 * @param isNotDone selects the errors that give exit code 1.
 */
export function createHandle<Client>(
  createClient: (options: WeirClientOptions) => Client,
  toJson: (message: Message) => unknown,
  isNotDone?: (error: WeirError | undefined) => boolean,
): Handle<Client> {
  return createHandleWith((options) => connect(options, createClient), toJson, isNotDone);
}

/** Like {@link createHandle}, for subcommands whose options decide how they connect. */
export function createHandleWith<Client>(
  open: (options: ConnectionOptions) => { readonly url: string; readonly client: Client },
  toJson: (message: Message) => unknown,
  isNotDone = (error: WeirError | undefined): boolean =>
    hasCode(error, Code.NotFound, Code.AlreadyExists, Code.FailedPrecondition, Code.Aborted),
): Handle<Client> {
  return (command, scopes, run, exitCodes = {}) => {
    type Context = Parameters<typeof run>[0];
    command
      .option("--json", JSON_HELP)
      .connectionOptions(scopes)
      .exitCodes({ ...EXIT_CODES, ...exitCodes })
      .handler(async (options: Context["options"] & ConnectionOptions, ...args: unknown[]) => {
        const { url, client } = open(options);
        const format: Context["format"] = (messages, text) =>
          options.json ? messages.map((each) => jsonLine(toJson(each))).join("") : text;
        const print: Context["print"] = async (messages, text) => {
          await openOutput().write(format(messages, text));
        };
        try {
          return (await run({ client, url, options, format, print }, ...(args as never))) ?? 0;
        } catch (error) {
          if (!isNotDone(weirErrorOf(error))) throw error;
          const group = command.parent?.parent ? `${command.parent.name()} ` : "";
          reportFailure(error, `weir ${group}${command.name()} at ${url}`);
          return 1;
        }
      });
  };
}

/** The options that {@link withPlanOptions} adds. */
export interface PlanOptions {
  readonly dryRun?: true | undefined;
  readonly yes?: true;
}

/** Adds --dry-run and --yes to a subcommand that shows a plan before it changes anything. */
export function withPlanOptions(command: WeirCommand): WeirCommand {
  return command
    .option("--dry-run", "show what would change, and change nothing")
    .option("--yes", "do not ask for confirmation");
}

/** A plan's description, and what --json prints: the API's dry-run response, or `json` if no one response has it all. */
export type Plan = { readonly text: string; readonly isEmpty: boolean } & (
  | { readonly response: Message }
  | { readonly json: unknown }
);

/**
 * Shows a plan, asks the user to type `word`, and then calls `run`. With --dry-run, or if there is nothing to do, the
 * plan is the command's output. Otherwise it goes to standard error. Resolves with the exit code.
 */
export async function runPlan(
  { options, print }: SubcommandContext<unknown, PlanOptions>,
  plan: Plan,
  word: string,
  run: () => Promise<number | void>,
): Promise<number> {
  const { text, isEmpty } = plan;
  if (options.dryRun || isEmpty) {
    if ("response" in plan) await print([plan.response], text);
    else await openOutput().write(options.json ? jsonLine(plan.json) : text);
    return 0;
  }
  process.stderr.write(text);
  return options.yes || (await confirm(word)) ? ((await run()) ?? 0) : 1;
}

/** The --limit option of a subcommand that lists resources. */
export function limitOption(): Option {
  return new Option("--limit <n>", "maximum number to show").argParser(integer(1, 100_000)).default(50);
}

const MAX_PAGE_SIZE = 200;

/** Reads pages until `limit` items have arrived. */
export async function readPages<Item>(
  limit: number,
  read: (page: { pageSize: number; pageToken: string }) => Promise<readonly [Item[], nextPageToken: string]>,
): Promise<{ readonly items: readonly Item[]; readonly hasMore: boolean }> {
  const items: Item[] = [];
  let pageToken = "";
  do {
    const [page, next] = await read({ pageSize: Math.min(limit - items.length, MAX_PAGE_SIZE), pageToken });
    items.push(...page);
    pageToken = next;
  } while (pageToken !== "" && items.length < limit);
  return { items, hasMore: pageToken !== "" };
}
