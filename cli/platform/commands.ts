import { InvalidArgumentError, Option } from "commander";

import { type WeirCommand } from "../command/command.ts";
import { type CommandEntry, under } from "../command/program.ts";
import { UsageError } from "../command/usage-error.ts";
import { execScript } from "./exec.ts";

const SETTINGS = "Settings are environment variables: weir config lists them.";
const STOPPING = "SIGTERM or Ctrl-C starts a graceful shutdown, and a second Ctrl-C exits immediately.";

/** The commands that run Weir itself. Each starts a script, which reads its settings from the environment. */
export const PLATFORM_COMMANDS: readonly CommandEntry[] = [
  ...under("Run Weir:", [
    scriptCommand("init", "Create a starter project with two services", "dev/init.ts", (command) =>
      command
        .description(
          "Create a small TypeScript project in which one service publishes an event and another handles it, and print the " +
            "commands that run it. The project includes the SDK. No file is ever overwritten. See docs/getting-started/first-event.md.",
        )
        .argument("<folder>", "the project's folder, which is created if it is missing", parseFolder)
        .exitCodes({ 0: "the project was created", 1: "one of its files already exists, or a failure" }),
    ),
    scriptCommand("start", "Run all of Weir on this machine", "dev/start.ts", (command) =>
      command
        .description(
          "Start PostgreSQL, Kafka, the server and the workers for development, and print a token and the console's URL. " +
            `Data is kept in .weir, or in $WEIR_DEV_DATA_DIR. Kafka needs Java 25 with Maven, or Docker; without either, the event log is in PostgreSQL. ${STOPPING}`,
        )
        .option("--demo", "also generate sample events, subscriptions, a webhook source and dead letters")
        .option("--no-kafka", "keep the event log in PostgreSQL, even if Kafka could run")
        .option("--move-log", "first move the event log from PostgreSQL to Kafka")
        .option("--opensearch", "keep events in a local OpenSearch node, which needs Java 25")
        .option(
          "--move",
          "with --opensearch, first move the events that PostgreSQL has, and delete them there",
        )
        .exitCodes({ 0: "stopped on request", 1: "a process failed or could not start" }),
    ),
    ["serve", "Run all of Weir on your database", () => Promise.resolve({ define: defineServe })],
    scriptCommand("server", "Run the server: ingest, search and the console", "server/main.ts", (command) =>
      command
        .description(`Serve the API and the console. ${STOPPING} ${SETTINGS}`)
        .exitCodes({ 0: "stopped on request", 1: "invalid settings, or a failure" }),
    ),
    scriptCommand(
      "workers",
      "Run the workers, which store and deliver events",
      "workers/main.ts",
      (command) =>
        command
          .description(
            `Store events, deliver webhooks, relay outboxes and maintain the tables. ${STOPPING} ${SETTINGS}`,
          )
          .exitCodes({ 0: "stopped on request", 1: "invalid settings, or a failure" }),
    ),
    scriptCommand("migrate", "Migrate the database and create the topics", "workers/setup.ts", (command) =>
      command
        .description(
          `Apply missing migrations and create missing topics. On a new database, it records the event log: Kafka if $WEIR_KAFKA_BROKERS is set, and otherwise PostgreSQL. It is safe to run again. ${SETTINGS}`,
        )
        .option(
          "--take-over",
          "with OpenSearch, use the prefix's indices even if they are marked as another installation's",
        )
        .option("--accept-loss", "with OpenSearch, create lost indices again without their events")
        .exitCodes({ 0: "the database and topics are ready", 1: "invalid settings, or a failure" }),
    ),
    ["retention", "Confirm a shorter retention", () => Promise.resolve({ define: defineRetention })],
    scriptCommand(
      "doctor",
      "Check the settings, Kafka and PostgreSQL",
      "commands/doctor/main.ts",
      (command) =>
        command
          .description(
            `Check the settings, the services that they name, and the token in $WEIR_TOKEN if it is set. It changes nothing. ${SETTINGS}`,
          )
          .option("--json", "print the findings as JSON")
          .exitCodes({ 0: "no problem was found", 1: "a problem was found" }),
    ),
    scriptCommand("config", "List every setting with its value", "lib/runtime/list-settings.ts", (command) =>
      command
        .description("List every setting with its value in this environment. Secrets are hidden.")
        .option("--json", "print one JSON line for each setting")
        .exitCodes({ 0: "the settings are valid", 1: "a setting is missing or invalid" }),
    ),
    scriptCommand("token", "Create a token for a local Weir", "dev/token.ts", (command) =>
      command
        .description(
          "Print a JSON Web Token for the Weir that weir start runs from this folder, or for the WEIR_JWT_ settings if they have a shared secret. Elsewhere, use weir keys.",
        )
        .option("--scope <scopes>", "comma-separated scopes (default: all)")
        .option("--sub <name>", "the subject (default: dev)")
        .option("--ttl <duration>", "the lifetime, such as 30m, 12h or 7d (default: 24h, at most 365d)")
        .exitCodes({ 0: "the token was printed", 1: "an invalid value, or no secret to sign with" }),
    ),
  ]),
  ...under("Restore or move data:", [
    scriptCommand(
      "restore",
      "Put a restored database on hold, or end the hold",
      "commands/restores/main.ts",
      (command) =>
        command
          .description(
            "Run this on a restored database, before servers and workers use it. It holds tenants' access, webhooks, pulls and " +
              "retention, lets the backup's API keys only publish, and lists what to review. Weir still accepts and stores events. Without Kafka, " +
              "it also has each outbox in $WEIR_OUTBOXES resend the events that the backup lacks, unless a worker is relaying it. " +
              "With Kafka or outboxes, a database in another place than the original counts as a rehearsal's copy, unless you pass --take-over. " +
              "Weir does not run on a copy, and its outboxes resend nothing. " +
              "If a server or worker is using the database, the command needs --yes, or your answer in a terminal. " +
              "It is safe to run again. See docs/operating/restore.md. " +
              SETTINGS,
          )
          .option(
            "--erased <file>",
            "erase these again: the output of `weir erasures export`, or - for standard input",
          )
          .addOption(
            new Option("--release", "end the hold, once every erasure has completed").conflicts([
              "erased",
              "takeOver",
            ]),
          )
          .option(
            "--take-over",
            "this database replaces the original, and may use its outboxes, topics and indices",
          )
          .addOption(
            new Option(
              "--nothing-lost",
              "take over without a hold, after a move that lost no write. Never use it on a backup",
            ).conflicts(["erased", "release"]),
          )
          .option("--yes", "place the hold even if a server or worker is using the database")
          .exitCodes({
            0: "the hold was placed or has ended, or the database took over without one",
            1: "not confirmed, not possible in the current state, or a failure",
            4: "the hold was placed, but an outbox has not resent its events",
          }),
    ),
    scriptCommand(
      "partition",
      "Move months out of the default table partition",
      "lib/event-store/postgres/maintenance/partition-command.ts",
      (command) =>
        command
          .description(
            "Create the table partitions for these months and move their rows out of the default partition. " +
              `Without arguments, list the months that have rows there. ${SETTINGS}`,
          )
          .argument("[month...]", "a month, as YYYY-MM")
          .exitCodes({ 0: "success", 1: "an invalid month, or a failure" }),
    ),
    [
      "store",
      "Move the events from PostgreSQL to OpenSearch",
      () => Promise.resolve({ define: defineStore }),
    ],
    ["log", "Move the event log to Kafka", () => Promise.resolve({ define: defineLog })],
  ]),
];

/** An empty shell variable would otherwise select the current folder. */
function parseFolder(text: string): string {
  if (text === "") throw new InvalidArgumentError("Name a folder, such as shop.");
  return text;
}

function defineServe(serve: WeirCommand): void {
  serve
    .description(
      `Migrate the database, and then run the server and the workers in one process. The database is $WEIR_DATABASE_URL, or else $DATABASE_URL if that database has no tables or is already Weir's. ${STOPPING} ${SETTINGS}`,
    )
    .option(
      "--host <address>",
      "the address to listen on, such as 0.0.0.0 (default: $WEIR_HOST, or 127.0.0.1)",
    )
    .option("--port <port>", "the port to listen on (default: $WEIR_PORT, $PORT, or 8080)")
    .exitCodes({ 0: "stopped on request", 1: "invalid settings, or a failure" })
    .handler(() => {
      const { host, port } = serve.opts<{ host?: string; port?: string }>();
      // An empty setting counts as unset, so an empty shell variable would silently select the default.
      if (host?.trim() === "") throw new UsageError("--host needs an address, such as 0.0.0.0.");
      if (port !== undefined && !(/^\d+$/.test(port) && Number(port) <= 65_535))
        throw new UsageError("--port needs a number from 0 to 65535.");
      return execScript("serve", "serve/main.ts", [], {
        ...(host !== undefined && { WEIR_HOST: host }),
        ...(port !== undefined && { WEIR_PORT: port }),
      });
    });
}

function defineRetention(retention: WeirCommand): void {
  const exitCodes = {
    0: "confirmed, or neither these settings nor a running worker's need consent",
    1: "not confirmed, invalid settings, or a failure",
  };
  retention.description(`Consent to a change of the retention settings. ${SETTINGS}`).exitCodes(exitCodes);
  const confirm = retention.command("confirm");
  confirm
    .description(
      "Show what the retention settings would remove, and let the workers apply them. It takes the settings from its environment if " +
        "those need consent, and otherwise from the running workers that wait for it. It needs the database, but no server. See docs/operating/retention.md.",
    )
    .option("--yes", "confirm without asking. A worker's settings also need --only")
    .option(
      "--only <settings>",
      'for a script: refuse to confirm any other settings than these, such as "WEIR_RETENTION=30d WEIR_RETENTION_DROP=true"',
    )
    .exitCodes(exitCodes)
    .handler(() => execScript("retention", "commands/retention/main.ts", argumentsOf(confirm)));
}

const MOVE_EXIT_CODES = {
  0: "done, or the plan was shown",
  1: "not possible in the current state, or a failure",
};

function defineLog(log: WeirCommand): void {
  log
    .description(`Move an installation's event log from PostgreSQL to Kafka. ${SETTINGS}`)
    .exitCodes(MOVE_EXIT_CODES);
  const move = log.command("move");
  move
    .description(
      "Copy the dead letters to $WEIR_KAFKA_BROKERS, switch, and delete the log in PostgreSQL. Weir must be stopped, everything " +
        "stored, and Kafka's topics empty. After an interruption, run it again.",
    )
    .option("--yes", "carry out the plan, instead of only showing it")
    .exitCodes(MOVE_EXIT_CODES)
    .handler(() => execScript("log", "commands/log-move/main.ts", argumentsOf(move)));
}

function defineStore(store: WeirCommand): void {
  store
    .description(`Move an installation's events from PostgreSQL to OpenSearch, while it runs. ${SETTINGS}`)
    .exitCodes(MOVE_EXIT_CODES);
  const add = (name: string, description: string): WeirCommand => {
    const command = store.command(name);
    return command
      .description(description)
      .option("--yes", "carry out the plan, instead of only showing it")
      .exitCodes(MOVE_EXIT_CODES)
      .handler(() => execScript("store", "commands/store-move/main.ts", [name, ...argumentsOf(command)]));
  };
  add(
    "move",
    "Copy the events to $WEIR_OPENSEARCH_URL, verify them, and switch. After an interruption, run it again.",
  ).option("--copy-only", "stop before the switch");
  add("cancel", "Abandon a move before its switch, and delete the copy in OpenSearch.");
  add(
    "clean",
    "After the switch, verify the copy in OpenSearch again, and delete the events in PostgreSQL, which frees their space.",
  ).option("--accept-loss", "delete the events without verifying, even if OpenSearch has lost some");
}

/** A command that passes the options and arguments that `describe` declares on to a script. */
function scriptCommand(
  name: string,
  summary: string,
  script: string,
  describe: (command: WeirCommand) => WeirCommand,
): CommandEntry {
  const define = (command: WeirCommand): void =>
    void describe(command).handler(() => execScript(name, script, argumentsOf(command)));
  return [name, summary, () => Promise.resolve({ define })];
}

function argumentsOf(command: WeirCommand): string[] {
  const options = command.options.flatMap((option) => {
    const value = command.getOptionValue(option.attributeName()) as string | boolean | undefined;
    // A flag such as --no-kafka is true unless it is given.
    if (value === undefined || (option.negate && value === true)) return [];
    return typeof value === "boolean" ? `--${option.name()}` : `--${option.name()}=${value}`;
  });
  return [...options, ...command.args];
}
