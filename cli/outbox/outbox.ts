import { Option } from "commander";

import { createWeirAdminClient, type OutboxEntry, OutboxEntryState } from "../../sdk/admin.ts";
import { integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { confirm } from "../command/confirm.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { UsageError } from "../command/usage-error.ts";
import { openOutput } from "../output/output.ts";
import { formatCount } from "../output/progress.ts";
import { describeEntries, describeEntry, describeOutboxes } from "./format.ts";
import { install, printSql, uninstall } from "./schema.ts";

interface EntriesOptions extends ConnectionOptions {
  readonly state: keyof typeof STATES;
  readonly limit: number;
}

interface ResolveOptions extends ConnectionOptions {
  readonly allPoisoned?: true;
  readonly plan?: true;
  readonly yes?: true;
}

const STATES = {
  pending: OutboxEntryState.PENDING,
  poisoned: OutboxEntryState.POISONED,
  published: OutboxEntryState.PUBLISHED,
};

const ACTIONS = {
  requeue: {
    method: "requeueOutboxEntries",
    done: "Requeued",
    summary: "Make poisoned entries pending again",
  },
  discard: {
    method: "discardOutboxEntries",
    done: "Discarded",
    summary: "Delete poisoned entries permanently",
  },
} as const;

const EXIT_CODES = { 0: "done", 1: "refused or not confirmed", 2: "invalid arguments", 3: "failed" };
const URL_HELP =
  "the application's database, postgres://… (default: $WEIR_OUTBOX_URL, which keeps the password off the command line)";
const OUTBOX_HELP = "the outbox's id or name";

/** Defines `weir outbox` and its subcommands. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Install transactional outboxes, inspect them, and requeue or discard poisoned entries. See docs/outbox.md.",
    )
    .defaultSubcommand("list")
    .helpCommand(false)
    .exitCodes(EXIT_CODES);
  const add = (name: string, description: string) =>
    command.command(name).description(description).exitCodes(EXIT_CODES);

  add("list", "List all outboxes with their backlog (the default)")
    .connectionOptions("the scope admin.read")
    .handler(list);
  add("entries", "List an outbox's entries")
    .argument("<outbox>", OUTBOX_HELP)
    .addOption(new Option("--state <state>", "which entries").choices(Object.keys(STATES)).default("pending"))
    .option("--limit <count>", "the most entries to list", integer(1, 10_000), 50)
    .connectionOptions("the scope admin.read")
    .handler(listEntries);
  add("show", "Show an entry with its event")
    .argument("<entry>", "the entry's name, such as outboxes/shop/entries/42")
    .connectionOptions("the scope admin.read, and events.read for the payload")
    .handler(show);
  for (const action of ["requeue", "discard"] as const) {
    add(action, ACTIONS[action].summary)
      .argument("<outbox>", OUTBOX_HELP)
      .argument("[entries...]", "the entries' numbers or names")
      .option("--all-poisoned", "select the oldest 1,000 poisoned entries")
      .option("--plan", "show what would change, and change nothing")
      .option("--yes", "do not ask for confirmation")
      .connectionOptions("the scope admin.write")
      .handler((options: ResolveOptions, outbox: string, entries: string[]) =>
        resolve(action, options, outbox, entries),
      );
  }
  add("install", "Install or upgrade the outbox schema in a database")
    .argument("[url]", URL_HELP)
    .handler((_options: unknown, url?: string) => install(url));
  add("uninstall", "Remove the outbox schema and its triggers from a database")
    .argument("[url]", URL_HELP)
    .option("--force", "remove it even if entries are pending or poisoned, which loses their events")
    .handler(({ force }: { readonly force?: true }, url?: string) => uninstall(url, force === true));
  add("sql", "Print the SQL that install runs, for your own migration tool").handler(printSql);
}

async function list(options: ConnectionOptions): Promise<number> {
  const { outboxes } = await clientOf(options).listOutboxes({});
  await print(describeOutboxes(outboxes));
  return 0;
}

async function listEntries(options: EntriesOptions, outbox: string): Promise<number> {
  const client = clientOf(options);
  const request = { parent: nameOf(outbox), state: STATES[options.state] };
  const entries: OutboxEntry[] = [];
  let pageToken = "";
  do {
    const page = await client.listOutboxEntries({
      ...request,
      pageToken,
      pageSize: options.limit - entries.length,
    });
    entries.push(...page.entries);
    pageToken = page.nextPageToken;
  } while (pageToken !== "" && entries.length < options.limit);
  await print(entries.length === 0 ? [`There are no ${options.state} entries.`] : describeEntries(entries));
  if (pageToken !== "") process.stderr.write("There are more entries. Raise --limit to see them.\n");
  return 0;
}

async function show(options: ConnectionOptions, name: string): Promise<number> {
  const { entry } = await clientOf(options).getOutboxEntry({ name });
  await print(describeEntry(entry!));
  return 0;
}

async function resolve(
  action: keyof typeof ACTIONS,
  options: ResolveOptions,
  outbox: string,
  entries: readonly string[],
): Promise<number> {
  const allPoisoned = options.allPoisoned === true;
  if (allPoisoned === entries.length > 0)
    throw new UsageError("Name the entries or pass --all-poisoned, but not both.");
  const { method, done } = ACTIONS[action];
  const client = clientOf(options);
  const parent = nameOf(outbox);
  const names = entries.map((entry) => (entry.includes("/") ? entry : `${parent}/entries/${entry}`));
  const plan = await client[method]({ parent, names, allPoisoned, dryRun: true });
  if (plan.entries.length === 0) {
    await print(["There are no poisoned entries."]);
    return 0;
  }
  const count = `${formatCount(plan.entries.length)} ${plan.entries.length === 1 ? "entry" : "entries"}`;
  const more = plan.truncated ? " More are poisoned; run the command again for those." : "";
  await print([...describeEntries(plan.entries), ""]);
  if (options.plan) {
    await print([`Would ${action} ${count}.${more}`]);
    return 0;
  }
  if (!options.yes && !(await confirm(action))) return 1;
  // By name, so that an entry that was poisoned after the plan was shown is left alone.
  await client[method]({ parent, names: plan.entries.map(({ name }) => name), dryRun: false });
  await print([`${done} ${count}.${more}`]);
  return 0;
}

function clientOf(options: ConnectionOptions) {
  return connect(options, createWeirAdminClient).client.outboxes;
}

function nameOf(outbox: string): string {
  return outbox.includes("/") ? outbox : `outboxes/${outbox}`;
}

async function print(lines: readonly string[]): Promise<void> {
  await openOutput().write(`${lines.join("\n")}\n`);
}
