import { Option } from "commander";

import { OutboxEntryState } from "../../sdk/admin.ts";
import { type Context, handle, READ_SCOPE, WRITE_SCOPE } from "../command/admin.ts";
import { integer, timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { choicesOf, valueOf } from "../command/layout.ts";
import {
  defineGroup,
  EXIT_CODES,
  limitOption,
  type PlanOptions,
  readPages,
  runPlan,
  withPlanOptions,
} from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { plural } from "../output/progress.ts";
import { describeEntries, describeEntry, describeForgotten, describeOutboxes } from "./format.ts";
import { resend, type ResendOptions } from "./resend.ts";
import { install, printSql, uninstall } from "./schema.ts";
import { snapshot, type SnapshotOptions } from "./snapshot.ts";

interface EntriesOptions {
  readonly state: string;
  readonly limit: number;
}

interface RepairOptions extends PlanOptions {
  readonly allPoisoned?: true;
}

const ACTIONS = {
  requeue: {
    method: "requeueOutboxEntries",
    done: "Requeued",
    summary: "Make poisoned entries pending again, after showing the plan",
  },
  discard: {
    method: "discardOutboxEntries",
    done: "Discarded",
    summary: "Delete poisoned entries permanently, after showing the plan",
  },
} as const;

const SCHEMA_EXIT_CODES = { 0: "done", 2: EXIT_CODES[2], 3: "the database could not be changed" };
const URL_HELP =
  "the application's database, postgres://… (default: $WEIR_OUTBOX_URL, which keeps the password off the command line)";
const OUTBOX_HELP = "the outbox's id or name";

/** Defines `weir outbox` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "Install transactional outboxes, inspect them, publish snapshots of tables, requeue or discard poisoned entries, and resend published ones. See docs/guides/outbox.md.",
  );

  handle(
    add("list", "List all outboxes with their backlog and watched tables (the default)"),
    READ_SCOPE,
    async ({ client, print }) => {
      const { outboxes } = await client.outboxes.listOutboxes({});
      await print(outboxes, describeOutboxes(outboxes));
    },
  );
  handle(
    add("entries", "List an outbox's entries")
      .argument("<outbox>", OUTBOX_HELP)
      .addOption(
        new Option("--state <state>", "only entries in this state")
          .choices(choicesOf(OutboxEntryState))
          .default("pending"),
      )
      .addOption(limitOption()),
    READ_SCOPE,
    listEntries,
  );
  handle(
    add("get", "Show an entry with its event").argument(
      "<entry>",
      "the entry's name (outboxes/{id}/entries/{number})",
    ),
    `${READ_SCOPE}, and events.read for the payload`,
    async ({ client, print }, name: string) => {
      const { entry } = await client.outboxes.getOutboxEntry({ name });
      await print([entry!], describeEntry(entry!));
    },
  );
  for (const action of ["requeue", "discard"] as const) {
    handle(
      withPlanOptions(
        add(action, ACTIONS[action].summary)
          .argument("<outbox>", OUTBOX_HELP)
          .argument("[entries...]", "the entries' numbers or names")
          .option("--all-poisoned", "select the oldest 1,000 poisoned entries"),
      ),
      WRITE_SCOPE,
      (context: Context<RepairOptions>, outbox: string, entries: string[]) =>
        repair(action, context, outbox, entries),
      { 1: "not found, not poisoned, or not confirmed" },
    );
  }
  handle(
    withPlanOptions(
      add(
        "resend",
        "Republish the entries whose events were lost in a restore or failover, after showing the plan",
      )
        .argument("<outbox>", OUTBOX_HELP)
        .requiredOption(
          "--since <time>",
          "resend the entries published since this time, such as now-2h or an RFC 3339 time",
          timestamp,
        ),
    ),
    WRITE_SCOPE,
    (context: Context<ResendOptions>, outbox: string) => resend(context, outboxName(outbox)),
    { 1: "not found, or not confirmed" },
  );
  handle(
    add(
      "forget",
      "Stop reporting an outbox that has left WEIR_OUTBOXES, or its former database. No entry is changed",
    ).argument("<outbox>", OUTBOX_HELP),
    WRITE_SCOPE,
    async ({ client, print }, outbox: string) => {
      const response = await client.outboxes.forgetOutbox({ name: outboxName(outbox) });
      await print([response], describeForgotten(response.databases));
    },
    { 1: "not found, or still in WEIR_OUTBOXES" },
  );
  add("snapshot", "Record an event for every existing row of a watched table")
    .argument("<table>", "the table, as it is written in SQL")
    .argument("[url]", URL_HELP)
    .option("--after <position>", "continue from the position that an unfinished run printed")
    .option(
      "--chunk-size <rows>",
      "the rows to lock and record in one transaction",
      integer(1, 10_000),
      1_000,
    )
    .exitCodes({ ...SCHEMA_EXIT_CODES, 1: "interrupted" })
    .handler((options: SnapshotOptions, table: string, url?: string) => snapshot(options, table, url));
  add("install", "Install or upgrade the outbox schema in a database")
    .argument("[url]", URL_HELP)
    .exitCodes(SCHEMA_EXIT_CODES)
    .handler((_options: unknown, url?: string) => install(url));
  add(
    "uninstall",
    "Remove the outbox schema and its triggers from a database. If $WEIR_TOKEN is set, also have Weir forget the outbox",
  )
    .argument("[url]", URL_HELP)
    .option("--force", "remove it even if entries are pending or poisoned, which loses their events")
    .acceptYes()
    .exitCodes({ ...SCHEMA_EXIT_CODES, 1: "entries are pending or poisoned" })
    .handler(({ force }: { readonly force?: true }, url?: string) => uninstall(url, force === true));
  add("sql", "Print the SQL that install runs, for your own migration tool").handler(printSql);
}

async function listEntries(
  { client, options, print }: Context<EntriesOptions>,
  outbox: string,
): Promise<void> {
  const query = { parent: outboxName(outbox), state: valueOf(OutboxEntryState, options.state) };
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { entries, nextPageToken } = await client.outboxes.listOutboxEntries({ ...query, ...page });
    return [entries, nextPageToken];
  });
  await print(items, describeEntries(items, `No ${options.state} entries.`));
  if (hasMore) process.stderr.write("There are more entries. Raise --limit to see them.\n");
}

async function repair(
  action: keyof typeof ACTIONS,
  context: Context<RepairOptions>,
  outbox: string,
  entries: readonly string[],
): Promise<number> {
  const { client, options, print } = context;
  const allPoisoned = options.allPoisoned === true;
  if (allPoisoned === entries.length > 0)
    throw new UsageError("Name the entries or pass --all-poisoned, but not both.");
  const { method, done } = ACTIONS[action];
  const parent = outboxName(outbox);
  const names = entries.map((entry) => (entry.includes("/") ? entry : `${parent}/entries/${entry}`));
  const response = await client.outboxes[method]({ parent, names, allPoisoned, dryRun: true });
  const planned = response.entries.map(({ name }) => name);
  const isEmpty = planned.length === 0;
  const count = plural(planned.length, "entry", "entries");
  const more = response.truncated ? " More are poisoned; run the command again for those." : "";
  const listed = describeEntries(response.entries, "No poisoned entries.");
  const text = isEmpty ? listed : `${listed}\nWould ${action} ${count}.${more}\n`;
  return runPlan(context, { response, text, isEmpty }, action, async () => {
    // By name, so that an entry that was poisoned after the plan was shown is left alone.
    const run = await client.outboxes[method]({ parent, names: planned, dryRun: false });
    await print([run], `${done} ${count}.${more}\n`);
  });
}

function outboxName(idOrName: string): string {
  return idOrName.includes("/") ? idOrName : `outboxes/${idOrName}`;
}
