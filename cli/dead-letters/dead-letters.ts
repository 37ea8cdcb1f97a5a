import { Option } from "commander";

import { createWeirDeliveryClient } from "../../sdk/deliveries.ts";
import { findFailedDelivery } from "../../lib/frontend/deliveries/find-failed.ts";
import { tenantIdIn } from "../../sdk/index.ts";
import { type Context, handle, READ_SCOPE, WRITE_SCOPE } from "../command/admin.ts";
import { integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { defineGroup, limitOption, readPages, withPlanOptions } from "../command/subcommand.ts";
import { redrive, replay, resolve, type Selection, selectionOf } from "./actions.ts";
import { describeDeadLetter, describeDeadLetters, describeRedrive, describeRedrives } from "./format.ts";

interface ListOptions extends Selection, ConnectionOptions {
  readonly limit: number;
}

const REDRIVE_ACTIONS = [
  ["pause-redrive", "pauseRedrive", "Pause a redrive after its current chunk"],
  ["resume-redrive", "resumeRedrive", "Resume a paused redrive, or retry a waiting redrive now"],
  ["cancel-redrive", "cancelRedrive", "Stop a redrive permanently. Its replays are not undone"],
] as const;

const NOT_CONFIRMED = { 1: "not found, not possible in the current state, or not confirmed" };

/** Defines `weir dead-letters` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "Inspect, replay and resolve records that could not be stored. See docs/operating/dead-letters.md.",
  );
  const addSelecting = (name: string, description: string): WeirCommand =>
    add(name, description)
      .option("--filter <filter>", "only dead letters that match, such as 'source = /shop AND time > now-1d'")
      .addOption(
        new Option("--reason <reason>", "only dead letters with this reason, such as MALFORMED").argParser(
          (text) => text.toUpperCase().replaceAll("-", "_"),
        ),
      );
  const addAction = (name: string, description: string, exception = ""): WeirCommand =>
    withPlanOptions(
      addSelecting(name, description)
        .argument("[names...]", "up to 200 dead letters, instead of --filter, --reason or --all")
        .option("--all", `select every unresolved dead letter${exception}`),
    );

  handle(
    addSelecting("list", "List unresolved dead letters, newest first (the default)")
      .option("--all", "also list resolved dead letters and foreign records")
      .addOption(limitOption()),
    READ_SCOPE,
    list,
  );
  handle(
    add("get", "Show a dead letter with its record").argument(
      "<name>",
      "the dead letter's name (deadLetters/…)",
    ),
    READ_SCOPE,
    async ({ client, print }, name: string) => {
      const { deadLetter } = await client.deadLetters.getDeadLetter({ name });
      await print([deadLetter!], describeDeadLetter(deadLetter!));
    },
  );
  handle(
    addAction(
      "replay",
      "Publish up to 200 records again, after showing the plan",
      " except conflicts, which need --reason CONFLICT or their names",
    ),
    WRITE_SCOPE,
    replay,
    {
      1: "not confirmed, a named dead letter cannot be replayed, or a record was not published",
    },
  );
  handle(
    addAction("resolve", "Dismiss dead letters that need no replay, after showing the plan").option(
      "--note <text>",
      "why the dead letters need no replay",
    ),
    WRITE_SCOPE,
    resolve,
    NOT_CONFIRMED,
  );
  handle(
    withPlanOptions(
      addSelecting(
        "redrive",
        "Have a worker replay all matching unresolved dead letters, after showing the plan",
      ),
    ).option("--rate <n>", "maximum records per second", integer(1, 100_000), 1_000),
    WRITE_SCOPE,
    redrive,
    NOT_CONFIRMED,
  );
  handle(
    add("redrives", "List redrives with their progress, newest first").addOption(limitOption()),
    READ_SCOPE,
    redrives,
  );
  for (const [name, method, description] of REDRIVE_ACTIONS) {
    const subcommand = add(name, description).argument("<redrive>", "the redrive's name (redrives/{id})");
    handle(
      name === "cancel-redrive" ? subcommand.acceptYes() : subcommand,
      WRITE_SCOPE,
      async ({ client, print }, redriveName: string) => {
        const response = await client.deadLetters[method]({ name: redriveName });
        await print([response.redrive!], describeRedrive(response.redrive!));
      },
    );
  }
}

async function list({ client, options, print }: Context<ListOptions>): Promise<void> {
  const query = { ...selectionOf(options), unresolved: !options.all };
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { deadLetters, nextPageToken } = await client.deadLetters.listDeadLetters({ ...query, ...page });
    return [deadLetters, nextPageToken];
  });
  const kind = `${query.filter + query.reason === "" ? "" : "matching "}${options.all ? "" : "unresolved "}`;
  await print(items, describeDeadLetters(items, `No ${kind}dead letters.`));
  if (hasMore) process.stderr.write("There may be more dead letters. Raise --limit to see them.\n");
  if (items.length === 0 && !options.json) await mentionFailedDeliveries(options);
}

async function mentionFailedDeliveries(options: ConnectionOptions): Promise<void> {
  // It is only a hint, and the token may lack the scope subscriptions.read.
  const name = await findFailedDelivery(connect(options, createWeirDeliveryClient).client).catch(
    () => undefined,
  );
  if (name === undefined) return;
  const command = `weir deliveries list --state failed${tenantIdIn(name) ? " --tenant -" : ""}`;
  process.stderr.write(
    `Some deliveries have failed, and those are not dead letters. To see them, run: ${command}\n`,
  );
}

async function redrives({ client, options, print }: Context<ListOptions>): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const response = await client.deadLetters.listRedrives(page);
    return [response.redrives, response.nextPageToken];
  });
  await print(items, describeRedrives(items));
  if (hasMore) process.stderr.write("There are more redrives. Raise --limit to see them.\n");
}
