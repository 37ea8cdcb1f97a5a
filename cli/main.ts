import { inspect } from "node:util";

import "../lib/runtime/versions/temporal.mjs";
import { type CommandEntry, INTERNAL_ERROR, runProgram, under } from "./command/program.ts";
import { PLATFORM_COMMANDS } from "./platform/commands.ts";

/** To add a command or a group of commands, write a module that exports `define` and list it here. */
export const COMMANDS: readonly CommandEntry[] = [
  ...under("Send events:", [
    ["publish", "Publish one event", () => import("./publish/publish.ts")],
    ["send", "Send events from a file or standard input", () => import("./ingest/send.ts")],
    ["generate", "Send realistic sample events", () => import("./ingest/generate.ts")],
    ["sources", "Receive webhooks from Stripe, GitHub and others", () => import("./sources/sources.ts")],
    ["outbox", "Install, inspect and repair transactional outboxes", () => import("./outbox/outbox.ts")],
    ["types", "List event types, and manage their schemas", () => import("./event-types/types.ts")],
  ]),
  ...under("Find events:", [
    ["search", "Search stored events", () => import("./search/search.ts")],
    ["get", "Show one event with its data", () => import("./search/get.ts")],
    ["where", "Show where an event is and how it got there", () => import("./journey/where.ts")],
    ["tail", "Follow events as they are stored", () => import("./tail/tail.ts")],
    ["stats", "Count, sum and average stored events, by group", () => import("./search/stats.ts")],
    ["export", "Export stored events with their data", () => import("./search/export.ts")],
  ]),
  ...under("Deliver events:", [
    [
      "subscriptions",
      "Manage webhook and pull subscriptions",
      () => import("./subscriptions/subscriptions.ts"),
    ],
    ["deliveries", "Show, retry and recover deliveries", () => import("./deliveries/deliveries.ts")],
    [
      "listen",
      "Forward events to a local server as signed webhooks",
      () => import("./subscriptions/listen.ts"),
    ],
    ["import", "Import endpoints from Svix", () => import("./import/import.ts")],
  ]),
  ...under("Give access:", [
    ["keys", "Create, list and delete API keys", () => import("./keys/keys.ts")],
    ["tenants", "Give your customers tokens and portal links", () => import("./tenants/tenants.ts")],
    ["viewers", "Create and revoke viewer tokens for your users", () => import("./tenants/viewers.ts")],
  ]),
  ...under("Monitor and repair:", [
    ["status", "Check whether anything needs attention", () => import("./status/status.ts")],
    ["alerts", "Send Weir's problems to a chat or a webhook", () => import("./alerts/alerts.ts")],
    ["audit", "Check that every event is accounted for", () => import("./accounting/audit.ts")],
    [
      "dead-letters",
      "Inspect, replay and resolve dead letters",
      () => import("./dead-letters/dead-letters.ts"),
    ],
    ["consumers", "Show and control Weir's own consumer groups", () => import("./consumers/consumers.ts")],
    ["erase", "Permanently erase the content of matching events", () => import("./erasures/erase.ts")],
    ["erasures", "Follow erasures, and export or apply their list", () => import("./erasures/erasures.ts")],
  ]),
  ...PLATFORM_COMMANDS,
  [
    "completion",
    "Print a shell completion script",
    async () => (await import("./command/completion.ts")).completionOf(COMMANDS),
  ],
];

/** Runs the `weir` command, and resolves with its exit code. */
export async function main(args: readonly string[]): Promise<number> {
  process.on("uncaughtException", (error) => {
    process.stderr.write(`${inspect(error)}\n`);
    process.exit(INTERNAL_ERROR);
  });
  // Writers handle standard output errors themselves, and there is nowhere to report a standard error failure.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  return await runProgram(COMMANDS, args);
}
