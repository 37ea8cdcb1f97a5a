import { createInterface } from "node:readline/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { type Consumer, type WeirAdminClient } from "../../sdk/admin.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { connectAdmin, CONNECTION_HELP, CONNECTION_OPTIONS } from "../command/connection.ts";
import { describeCleared, describeConsumer, describeConsumers, describePlan } from "./format.ts";
import { openOutput } from "../output/output.ts";
import { parseTarget } from "./restart-target.ts";
import { failed } from "../search/search.ts";
import { stopOnSignals } from "../command/stop.ts";
import { UsageError } from "../command/usage-error.ts";

/** What `weir consumers --help` prints. */
export const CONSUMERS_HELP: string = `Usage: weir consumers [list] [--watch]
       weir consumers show GROUP [--watch]
       weir consumers pause | resume | stop | start GROUP [--wait SECONDS]
       weir consumers restart GROUP --to WHERE [--plan | --yes] [--wait SECONDS]
       weir consumers clear-checkpoints GROUP [--plan | --yes]

Shows how the consumer groups are, over all workers, and tells them what to do. What is paused or stopped stays so until it is
resumed or started, whatever is restarted meanwhile. Each command also says the line of buf curl that does the same.

restart has a group go on elsewhere. It shows the plan first, and asks. WHERE is one of
  stored                  where the store has come to, also where Kafka has forgotten it
  earliest                the log's start: all is read again, and stored once
  latest                  the log's end: what was not read is passed over
  2026-11-01T09:30:00Z    the first record accepted at this time or later
  3=1200,4=0              these offsets by partition; the others go on where they are
clear-checkpoints forgets how far the store has come; the group, which must be stopped, begins at Kafka's offsets next.

  --watch            shows it anew every second, until Ctrl-C, also over a server that is away for a while
  --plan             shows what would be done, and does nothing
  --yes              does it without asking, for scripts
  --wait SECONDS     how long to wait until the workers have done it, up to 60; 30 if not given
${CONNECTION_HELP}
The token needs the scope admin.read, and admin.write for what changes something. Exit code: 0 done; 1 not done, or not yet;
2 the command is wrong; 3 it could not be found out.
`;

const ACTIONS = {
  pause: ["PauseConsumer", "pauseConsumer"],
  resume: ["ResumeConsumer", "resumeConsumer"],
  stop: ["StopConsumer", "stopConsumer"],
  start: ["StartConsumer", "startConsumer"],
} as const;
const MOST_WAIT_SECONDS = 60;
/** What a call has beyond its wait. */
const ANSWER_MS = 10_000;
const WATCH_MS = 1_000;
/** gRPC's codes of what is known not to be done: NOT_FOUND, FAILED_PRECONDITION. */
const NOT_DONE: ReadonlySet<number> = new Set([5, 9]);

interface Options {
  readonly to?: string | undefined;
  readonly plan?: boolean | undefined;
  readonly yes?: boolean | undefined;
  readonly watch?: boolean | undefined;
}

interface Job {
  readonly admin: WeirAdminClient;
  readonly url: string;
  readonly options: Options;
  readonly waitSeconds: number;
}

/** `weir consumers`. Resolves with the exit code. */
export async function consumers(args: readonly string[]): Promise<number> {
  const { values: options, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      ...CONNECTION_OPTIONS,
      to: { type: "string" },
      plan: { type: "boolean" },
      yes: { type: "boolean" },
      watch: { type: "boolean" },
      wait: { type: "string" },
    },
  });
  const [what = "list", group, ...more] = positionals;
  if (more.length > 0 || (what === "list") !== (group === undefined))
    throw new UsageError(
      `Give ${what === "list" ? "no group" : "one group"}, as \`weir consumers\` lists them.`,
    );
  const waitSeconds = Number(options.wait ?? 30);
  if (!(waitSeconds >= 0 && waitSeconds <= MOST_WAIT_SECONDS))
    throw new UsageError(`--wait: give 0 to ${MOST_WAIT_SECONDS} seconds.`);
  const work = workOf(what, `consumers/${encodeURIComponent(group ?? "")}`, options);
  const { url, admin } = connectAdmin(options);
  try {
    return await work({ admin, url, options, waitSeconds });
  } catch (error) {
    const code = failed(error, `weir consumers ${what} at ${url}`);
    const { code: status = 0, reason } = weirErrorOf(error) ?? {};
    // The server says so where its wait has ended; where it does not answer, nothing is known.
    return NOT_DONE.has(status) || reason === "DEADLINE_EXCEEDED" ? 1 : code;
  }
}

function workOf(what: string, name: string, { to }: Options): (job: Job) => Promise<number> {
  if (Object.hasOwn(ACTIONS, what)) return (job) => act(job, what as keyof typeof ACTIONS, name);
  switch (what) {
    case "list":
      return (job) =>
        show(job, "ListConsumers", {}, async (call) =>
          describeConsumers((await job.admin.consumers.listConsumers({}, call)).consumers),
        );
    case "show":
      return (job) =>
        show(job, "GetConsumer", { name }, async (call) =>
          describeConsumer(known((await job.admin.consumers.getConsumer({ name }, call)).consumer)),
        );
    case "restart": {
      const target = parseTarget(to);
      return (job) => restart(job, name, target);
    }
    case "clear-checkpoints":
      return (job) => clear(job, name);
    default:
      throw new UsageError(`There is no \`weir consumers ${what}\`.`);
  }
}

async function show(
  job: Job,
  method: string,
  request: object,
  text: (call: { readonly signal?: AbortSignal }) => Promise<string>,
): Promise<number> {
  if (job.options.watch !== true) {
    tellCurl(job, method, request);
    await openOutput().write(await text({}));
    return 0;
  }
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  // What a terminal shows is cleared each time.
  const clear = "\u001b[H\u001b[J";
  const start = output.isTerminal ? clear + curlOf(job, method, request) : "";
  if (!output.isTerminal) tellCurl(job, method, request);
  const signal = AbortSignal.any([stop.signal, output.closed]);
  const lost = (error: unknown): string => {
    const known = weirErrorOf(error);
    if (known === undefined) throw error;
    return `${job.url} is asked again and again: ${known.message}\n`;
  };
  // The first answer tells whether the command is right; whatever fails after it may pass.
  for (let now = await text({ signal }); !signal.aborted; now = await text({ signal }).catch(lost)) {
    await output.write(`${start}${now}\n`);
    await sleep(WATCH_MS, undefined, { signal }).catch(() => undefined);
  }
  return output.end(0);
}

async function act(job: Job, what: keyof typeof ACTIONS, name: string): Promise<number> {
  const { admin, waitSeconds } = job;
  const [method, call] = ACTIONS[what];
  tellCurl(job, method, { name, wait: `${waitSeconds}s` });
  const answer = await admin.consumers[call]({ name, wait: toDuration(waitSeconds) }, timeoutOf(job));
  await openOutput().write(
    `${answer.changed ? "" : "Nothing had to be changed.\n"}${describeConsumer(known(answer.consumer))}`,
  );
  return 0;
}

async function restart(
  job: Job,
  name: string,
  { target, json }: ReturnType<typeof parseTarget>,
): Promise<number> {
  const { admin, waitSeconds, options } = job;
  const plan = await admin.consumers.restartConsumer({ name, target, dryRun: true });
  await openOutput().write(describePlan(plan.seeks));
  const request = { name, ...json, wait: `${waitSeconds}s`, dry_run: options.plan === true };
  tellCurl(job, "RestartConsumer", request);
  if (options.plan === true) return 0;
  if (!(await isMeant(options, name))) return 1;
  const wait = toDuration(waitSeconds);
  const done = await admin.consumers.restartConsumer({ name, target, wait, dryRun: false }, timeoutOf(job));
  await openOutput().write(describeConsumer(known(done.consumer)));
  return 0;
}

async function clear(job: Job, name: string): Promise<number> {
  const { admin, options } = job;
  const { cleared } = await admin.consumers.clearCheckpoints({ name, dryRun: true });
  await openOutput().write(describeCleared(cleared));
  tellCurl(job, "ClearCheckpoints", { name, dry_run: options.plan === true });
  if (options.plan === true) return 0;
  if (!(await isMeant(options, name))) return 1;
  await admin.consumers.clearCheckpoints({ name, dryRun: false });
  await openOutput().write("They are forgotten.\n");
  return 0;
}

/** Asks a person to type the group's name; who cannot be asked has to say --yes. */
async function isMeant({ yes }: Options, name: string): Promise<boolean> {
  if (yes === true) return true;
  const { stdin: input, stderr: output } = process;
  if (!input.isTTY || !output.isTTY) {
    output.write("Nothing was changed: nobody can be asked here. Give --yes to do it.\n");
    return false;
  }
  const group = decodeURIComponent(name.slice(name.indexOf("/") + 1));
  using questions = createInterface({ input, output });
  const typed = await questions.question(`Type ${group} to do it: `).catch((error: Error) => {
    // Ctrl-C or Ctrl-D, which leave the line open.
    if (error.name !== "AbortError") throw error;
    output.write("\n");
  });
  const isTyped = typed?.trim() === group;
  if (!isTyped) output.write("Nothing was changed.\n");
  return isTyped;
}

/** Says on standard error how the same is done without this command. */
function tellCurl(job: Job, method: string, request: object): void {
  process.stderr.write(curlOf(job, method, request));
}

function curlOf({ url }: Job, method: string, request: object): string {
  const data = JSON.stringify(request).replaceAll("'", "'\\''");
  const service = `${url.replace(/\/$/, "")}/weir.admin.v1.ConsumerAdminService`;
  return `npx buf curl -H "authorization: Bearer $WEIR_TOKEN" -d '${data}' ${service}/${method}\n\n`;
}

function timeoutOf({ waitSeconds }: Job): { readonly timeoutMs: number } {
  return { timeoutMs: waitSeconds * 1_000 + ANSWER_MS };
}

function toDuration(seconds: number): { readonly seconds: bigint; readonly nanos: number } {
  const whole = Math.floor(seconds);
  return { seconds: BigInt(whole), nanos: Math.round((seconds - whole) * 1e9) };
}

function known(consumer: Consumer | undefined): Consumer {
  if (consumer === undefined) throw new Error("The server answered without the group.");
  return consumer;
}
