import { setTimeout as sleep } from "node:timers/promises";

import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { InvalidArgumentError, Option } from "commander";

import { targetOfPlan } from "../../lib/frontend/restart-target.ts";
import { type Consumer, createWeirAdminClient, toApiJson, type WeirAdminClient } from "../../sdk/admin.ts";
import { createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import { shellQuote } from "../../lib/frontend/shell.ts";
import { toNumber } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { describeRetry } from "../command/connection-notices.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode, reportFailure } from "../command/failure.ts";
import { stopOnSignals } from "../command/stop.ts";
import { createHandle, type PlanOptions, runPlan, type SubcommandContext } from "../command/subcommand.ts";
import { openOutput } from "../output/output.ts";
import { describeCleared, describeConsumer, describeConsumers, describePlan } from "./format.ts";
import { parseTarget } from "./restart-target.ts";

interface Options extends ConnectionOptions {
  readonly to?: string;
  readonly dryRun?: true;
  readonly yes?: true;
  readonly watch?: true;
  readonly wait?: number;
}

interface Context extends SubcommandContext<WeirAdminClient["consumers"], Options & PlanOptions> {
  readonly group: string;
  /** The group's resource name. */
  readonly name: string;
  readonly waitSeconds: number;
}

const handle = createHandle(
  (options) => createWeirAdminClient(options).consumers,
  toApiJson,
  (error) =>
    hasCode(error, Code.NotFound, Code.FailedPrecondition) ||
    // Weir's own DEADLINE_EXCEEDED means that its wait ended. After any other timeout, the outcome is unknown.
    error?.reason === "DEADLINE_EXCEEDED" ||
    // A reset that has begun names its step.
    (error?.reason === "KAFKA_UNAVAILABLE" && !("restart_step" in error.metadata)),
);

const ACTIONS = [
  ["pause", "PauseConsumer", "pauseConsumer", "Pause a consumer group until it is resumed"],
  ["resume", "ResumeConsumer", "resumeConsumer", "Resume a paused consumer group"],
  ["stop", "StopConsumer", "stopConsumer", "Stop a consumer group until it is started"],
  ["start", "StartConsumer", "startConsumer", "Start a stopped consumer group"],
] as const;

const DEFAULT_WAIT_SECONDS = 30;
const MAX_WAIT_SECONDS = 60;
/** Added to --wait to get the timeout of the call. */
const RESPONSE_MARGIN_MS = 10_000;
const WATCH_INTERVAL_MS = 1_000;
const CLEAR_SCREEN = "\u001b[H\u001b[J";

const EXIT_CODES = {
  0: "done",
  1: "not done, or not done yet",
  2: "invalid arguments",
  3: "the outcome is unknown",
};
const TARGETS_HELP = `
Targets for --to:
  stored                the store's checkpoint, even if the log has lost the offset
  earliest              the start of the log: reread everything, store it once
  latest                the end of the log: skip all unread records
  2026-11-01T09:30:00Z  the first record accepted at or after this time
  3=1200,4=0            these offsets, by partition; other partitions do not move`;

/** Defines `weir consumers` and its subcommands. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Show and control Weir's own consumer groups, which store events. For your pull consumers, see `weir subscriptions get`. " +
        "A paused or stopped group stays that way even if workers " +
        "or servers restart. Without --json, each command that succeeds also prints the equivalent buf curl command.",
    )
    .defaultSubcommand("list")
    .helpCommand(false)
    .exitCodes(EXIT_CODES);

  const watch = new Option("--watch", "refresh every second until Ctrl-C, even across server outages");
  const dryRun = new Option("--dry-run", "show what would change, and change nothing");
  // The manual of 0.14.0 has this spelling.
  const plan = new Option("--plan").implies({ dryRun: true }).hideHelp();
  const yes = new Option("--yes", "do not ask for confirmation");
  const to = new Option("--to <target>", "where the consumer group resumes (required; see below)");
  const wait = new Option(
    "--wait <seconds>",
    `how long to wait for the workers, up to ${MAX_WAIT_SECONDS} (default: ${DEFAULT_WAIT_SECONDS})`,
  ).argParser(parseWait);

  const add = (
    usage: string,
    description: string,
    options: Option[],
    run: (context: Context) => Promise<number>,
  ) => {
    const subcommand = command.command(usage).description(description);
    for (const option of options) subcommand.addOption(option);
    handle<Options, [group?: string]>(
      subcommand,
      options.includes(watch) ? "the scope admin.read" : "the scopes admin.read and admin.write",
      (context, group = "") =>
        run({
          ...context,
          group,
          name: `consumers/${encodeURIComponent(group)}`,
          waitSeconds: context.options.wait ?? DEFAULT_WAIT_SECONDS,
        }).catch(async (error: unknown) => {
          if (weirErrorOf(error)?.reason === "CONSUMER_NOT_FOUND")
            await suggestSubscription(context.options, subcommand.name(), group);
          throw error;
        }),
      options.includes(watch) ? {} : EXIT_CODES,
    );
    return subcommand;
  };
  add("list", "List all consumer groups (the default)", [watch], list);
  add(
    "show <group>",
    "Show a consumer group's workers, and the consumer lag of each partition",
    [watch],
    show,
  );
  for (const action of ACTIONS)
    add(`${action[0]} <group>`, action[3], [wait], (context) => act(context, action));
  add(
    "restart <group>",
    "Reset offsets: move a consumer group backwards or forwards in the event log, after showing the plan",
    [to, dryRun, plan, yes, wait],
    restart,
  ).addHelpText("after", TARGETS_HELP);
  add(
    "clear-checkpoints <group>",
    "Delete a stopped consumer group's checkpoints, so that it next starts from its committed offsets",
    [dryRun, plan, yes],
    clearCheckpoints,
  );
}

/** Users call their own programs consumers too, but control those through their subscriptions. */
async function suggestSubscription(options: Options, action: string, id: string): Promise<void> {
  const { subscriptions } = connect(options, createWeirClient).client;
  const found = await subscriptions.getSubscription({ name: `subscriptions/${id}` }).catch(() => undefined);
  if (found === undefined) return;
  const meant = { pause: "pause", stop: "pause", resume: "resume", start: "resume" }[action] ?? "get";
  process.stderr.write(
    `${id} is a subscription, and not one of Weir's own consumer groups. Run: weir subscriptions ${meant} ${id}\n`,
  );
}

function parseWait(text: string): number {
  const seconds = toNumber(text);
  if (seconds >= 0 && seconds <= MAX_WAIT_SECONDS) return seconds;
  throw new InvalidArgumentError(`Use 0 to ${MAX_WAIT_SECONDS} seconds.`);
}

function list(context: Context): Promise<number> {
  return display(context, curlOf(context, "ListConsumers", {}), async (call) => {
    const { consumers } = await context.client.listConsumers({}, call);
    return context.format(consumers, describeConsumers(consumers));
  });
}

function show(context: Context): Promise<number> {
  const { client, name } = context;
  return display(context, curlOf(context, "GetConsumer", { name }), async (call) => {
    const consumer = consumerOf(await client.getConsumer({ name }, call));
    return context.format([consumer], describeConsumer(consumer));
  });
}

/** Prints what `render` returns, once or, with --watch, every second. */
async function display(
  { options, url }: Context,
  curl: string,
  render: (call: { readonly signal?: AbortSignal }) => Promise<string>,
): Promise<number> {
  if (!options.watch) {
    const text = await render({});
    printCurl(options, curl);
    await openOutput().write(text);
    return 0;
  }
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const header = output.isTerminal && !options.json ? CLEAR_SCREEN + curl : "";
  const signal = AbortSignal.any([stop.signal, output.closed]);
  const describeError = (error: unknown): string => {
    const weirError = weirErrorOf(error);
    if (weirError === undefined) throw error;
    const message = describeRetry(url, weirError, "Cannot reach");
    if (!options.json) return message;
    process.stderr.write(message);
    return "";
  };
  // The first response proves that the arguments are valid, so later failures are treated as transient.
  let text = await render({ signal });
  if (header === "") printCurl(options, curl);
  for (; !signal.aborted; text = await render({ signal }).catch(describeError)) {
    await output.write(options.json ? text : `${header}${text}\n`);
    await sleep(WATCH_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
  }
  return output.end(0);
}

async function act(context: Context, [, rpc, method]: (typeof ACTIONS)[number]): Promise<number> {
  const { client, name, waitSeconds } = context;
  const response = await client[method](
    { name, wait: durationFromMs(Math.round(waitSeconds * 1_000)) },
    timeoutOf(context),
  );
  printCurl(context.options, curlOf(context, rpc, { name, wait: `${waitSeconds}s` }));
  const text = `${response.changed ? "" : "Nothing to change.\n"}${describeConsumer(consumerOf(response))}`;
  await context.print([response], text);
  return 0;
}

async function restart(context: Context): Promise<number> {
  const { client, group, name, waitSeconds, options } = context;
  const { target, json } = parseTarget(options.to);
  const response = await askForPlan(
    context,
    "restart",
    client.restartConsumer({ name, target, dryRun: true }),
  );
  if (response === undefined) return 1;
  const request = { name, ...json, wait: `${waitSeconds}s`, dry_run: options.dryRun === true };
  const print = printAfterCurl(context, curlOf(context, "RestartConsumer", request));
  return runPlan(
    { ...context, print },
    { response, text: describePlan(response.seeks), isEmpty: false },
    group,
    async () => {
      const wait = durationFromMs(Math.round(waitSeconds * 1_000));
      const confirmed = options.yes ? target : targetOfPlan(target, response.seeks);
      const run = await client.restartConsumer(
        { name, target: confirmed, wait, dryRun: false },
        timeoutOf(context),
      );
      await print([run], describeConsumer(consumerOf(run)));
    },
  );
}

async function clearCheckpoints(context: Context): Promise<number> {
  const { client, group, name, options } = context;
  const response = await askForPlan(
    context,
    "clear-checkpoints",
    client.clearCheckpoints({ name, dryRun: true }),
  );
  if (response === undefined) return 1;
  const request = { name, dry_run: options.dryRun === true };
  const print = printAfterCurl(context, curlOf(context, "ClearCheckpoints", request));
  const text = describeCleared(response.cleared);
  return runPlan({ ...context, print }, { response, text, isEmpty: false }, group, async () => {
    await print([await client.clearCheckpoints({ name, dryRun: false })], "Checkpoints cleared.\n");
  });
}

/** A dry run changes nothing, so its outcome is never unknown. Prints a failure and returns undefined. */
function askForPlan<T>({ url }: Context, subcommand: string, call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    // These have a hint or an exit code of their own.
    if (hasCode(weirErrorOf(error), Code.NotFound, Code.InvalidArgument)) throw error;
    return void reportFailure(error, `weir consumers ${subcommand} at ${url}`);
  });
}

/** Returns a `print` that first prints the buf curl command, which therefore appears only with a result. */
function printAfterCurl({ options, print }: Context, curl: string): Context["print"] {
  return (messages, text) => {
    printCurl(options, curl);
    return print(messages, text);
  };
}

function printCurl({ json }: Context["options"], curl: string): void {
  if (!json) process.stderr.write(`The same call with buf curl:\n${curl}`);
}

/** Returns the buf curl command that makes the same call. */
function curlOf({ url }: Context, rpc: string, request: object): string {
  const data = shellQuote(JSON.stringify(request));
  const service = `${url.replace(/\/$/, "")}/weir.admin.v1.ConsumerAdminService`;
  return `npx @bufbuild/buf curl --http2-prior-knowledge -H "authorization: Bearer $WEIR_TOKEN" -d ${data} ${service}/${rpc}\n\n`;
}

function timeoutOf({ waitSeconds }: Context): { readonly timeoutMs: number } {
  return { timeoutMs: waitSeconds * 1_000 + RESPONSE_MARGIN_MS };
}

function consumerOf({ consumer }: { readonly consumer?: Consumer | undefined }): Consumer {
  if (consumer === undefined) throw new Error("The server's response has no consumer group.");
  return consumer;
}
