import { Command, type Help, type Option, type ParseOptionsResult } from "commander";

import { DEFAULT_URL } from "./connection.ts";
import { rejectSecondValue } from "./repeated-options.ts";

/** The headings of a long help, each with the names of its options, such as "dry-run". */
export type OptionGroups = Readonly<Record<string, readonly string[]>>;

/** A commander command with the conventions that all `weir` commands share. */
export class WeirCommand extends Command {
  /** The result of the handler that ran. It is set on the root command. */
  exitCode = 0;
  #defaultSubcommand: string | undefined;
  #optionGroups: OptionGroups | undefined;

  override createCommand(name?: string): WeirCommand {
    return new WeirCommand(name);
  }

  override addOption(option: Option): this {
    rejectSecondValue(this, pathOf(this), option);
    return super.addOption(option);
  }

  /** Adds --url and --token, and documents the scopes that the token needs. Pass the parsed options to `connect`. */
  connectionOptions(scopes: string): this {
    return this.option("--url <url>", `Weir's URL (default: $WEIR_URL, or ${DEFAULT_URL})`).option(
      "--token <token>",
      `bearer token with ${scopes} (default: $WEIR_TOKEN, which is safer because other users can see command lines)`,
    );
  }

  /** Documents the exit codes at the end of the help. */
  exitCodes(meanings: Readonly<Record<number, string>>): this {
    const lines = Object.entries(meanings).map(([code, meaning]) => `  ${code.padEnd(3)} ${meaning}`);
    return this.addHelpText("after", `\nExit codes:\n${lines.join("\n")}`);
  }

  /**
   * Lists the options under these headings and in this order, followed by any others. Commander's own `helpGroup` is set on
   * an option, so it would also show in the other commands that share it.
   */
  optionGroups(groups: OptionGroups): this {
    this.#optionGroups = groups;
    return this;
  }

  override createHelp(): Help {
    const help = super.createHelp();
    const groups = this.#optionGroups;
    if (groups !== undefined) help.groupItems = (_all, visible) => groupByName(visible, groups);
    return help;
  }

  /** Accepts --yes on a command that removes something without asking, so that a script can pass it to all such commands. */
  acceptYes(): this {
    return this.option("--yes", "has no effect, because this command does not ask for confirmation");
  }

  /** Runs this subcommand if none is named. Unlike commander's `isDefault`, it keeps "did you mean" for misspelled names. */
  defaultSubcommand(name: string): this {
    this.#defaultSubcommand = name;
    return this;
  }

  /**
   * Sets the function that runs the command. It receives the options and the positional arguments, and resolves with the exit
   * code. It may throw a UsageError (exit code 2), an OutputError (3) or the error of a failed call (see `reportFailure`).
   */
  handler<Options, Args extends unknown[]>(run: (options: Options, ...args: Args) => Promise<number>): this {
    return this.action(async () => {
      rootOf(this).exitCode = await run(this.optsWithGlobals() as Options, ...(this.processedArgs as Args));
    });
  }

  override parseOptions(args: string[]): ParseOptionsResult {
    this.#rejectAmbiguousDashes(args);
    const takesFilter = this.registeredArguments[0]?.name() === "filter";
    const filters = takesFilter ? args.filter((arg) => this.#isNegatedFilter(arg)) : [];
    const parsed = super.parseOptions(args.filter((arg) => !filters.includes(arg)));
    parsed.operands.push(...filters);
    // Commander reports a missing option before an unknown one, which is often that option misspelled.
    if (parsed.unknown.length > 0 && this.commands.length === 0)
      for (const option of this.options) option.makeOptionMandatory(false);
    if (parsed.operands.length === 0 && this.#defaultSubcommand !== undefined)
      parsed.operands.push(this.#defaultSubcommand);
    return parsed;
  }

  /** Whether an argument is a filter such as "-tags:noise", and not a mistyped option such as "-n10" or "-json". */
  #isNegatedFilter(arg: string): boolean {
    const isMistyped =
      /^-[a-z]\d*$/i.test(arg) ||
      ["--help", ...this.options.map(({ long }) => long)].includes(`-${arg.split("=")[0]}`);
    return /^-[a-z("']/i.test(arg) && !isMistyped;
  }

  /**
   * Commander takes the next option as a missing value, so `--refused --format` would create a file named "--format". It also
   * takes a negative number as a positional argument. Both are usage errors here.
   */
  #rejectAmbiguousDashes(args: readonly string[]): void {
    for (const [index, arg] of args.entries()) {
      if (arg === "--") return;
      if (this.commands.length === 0 && /^-\.?\d/.test(arg))
        this.error(`error: unknown option '${arg}'. To pass it as an argument, put -- before it.`);
      const option = this.options.find(({ long, required }) => required && long === arg);
      const value = args[index + 1] ?? "";
      if (option !== undefined && /^-./.test(value) && !(arg === "--filter" && this.#isNegatedFilter(value)))
        this.error(
          `error: option '${option.flags}' needs a value. If it starts with a dash, write ${arg}=VALUE.`,
        );
    }
  }
}

function groupByName<Item extends Command | Option>(
  items: readonly Item[],
  groups: OptionGroups,
): Map<string, Item[]> {
  const named = (name: string): Item[] => items.filter((item) => item.name() === name);
  const grouped = new Map(Object.entries(groups).map(([heading, names]) => [heading, names.flatMap(named)]));
  const listed = [...grouped.values()].flat();
  return grouped.set(
    "Other options:",
    items.filter((item) => !listed.includes(item)),
  );
}

function rootOf(command: WeirCommand): WeirCommand {
  return command.parent instanceof WeirCommand ? rootOf(command.parent) : command;
}

/** The words that run a command, such as "weir keys create". */
export function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`;
}
