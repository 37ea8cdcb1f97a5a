import { ReplayAction } from "../../sdk/admin.ts";
import { type Context } from "../command/admin.ts";
import { toText } from "../command/layout.ts";
import { type PlanOptions, runPlan } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { plural } from "../output/progress.ts";
import { describeDeadLetters, describeRedrive, describeSteps } from "./format.ts";

/** The options that select dead letters. */
export interface Selection {
  readonly filter?: string;
  readonly reason?: string;
  readonly all?: true;
}

/** A call scans or publishes for as long as the server allows. */
const LONG_CALL = { timeoutMs: 60_000 };

/** The request fields for a selection. */
export function selectionOf({ filter = "", reason = "" }: Selection): { filter: string; reason: string } {
  return { filter: filter.trim(), reason };
}

function requireOneSelection(options: Selection, names: readonly string[]): void {
  const { filter, reason } = selectionOf(options);
  const isSelection = filter !== "" || reason !== "" || options.all === true;
  if (isSelection === names.length > 0)
    throw new UsageError("Either name the dead letters, or select them with --filter, --reason or --all.");
}

function printWarnings({ warnings }: { readonly warnings: readonly string[] }): void {
  process.stderr.write(toText(warnings));
}

/** Runs `weir dead-letters replay`. */
export async function replay(context: Context<Selection & PlanOptions>, names: string[]): Promise<number> {
  const { client, options, print } = context;
  requireOneSelection(options, names);
  const response = await client.deadLetters.replayDeadLetters(
    { names, ...selectionOf(options), dryRun: true },
    LONG_CALL,
  );
  printWarnings(response);
  const { plan, skipped, truncated } = response;
  const planned = plan.flatMap(({ name, action }) => (action === ReplayAction.REPLAY ? name : []));
  const isBlocked = names.length > 0 && skipped > 0;
  const summary = [
    isBlocked
      ? "Nothing is replayed unless every named dead letter can be."
      : `Would replay ${plural(planned.length, "dead letter")}.`,
    ...(skipped > 0 ? [`${plural(skipped, "dead letter")} cannot be replayed.`] : []),
    ...(truncated ? ["There may be more. To replay all of them, run: weir dead-letters redrive"] : []),
  ];
  const text = `${describeSteps(plan)}${summary.join(" ")}\n`;
  const isEmpty = isBlocked || planned.length === 0;
  const code = await runPlan(context, { response, text, isEmpty }, "replay", async () => {
    // By name, so that a dead letter that arrived after the plan was shown is left alone.
    const run = await client.deadLetters.replayDeadLetters({ names: planned, dryRun: false }, LONG_CALL);
    const stop = run.stopReason === "" ? "" : ` The replay stopped early (${run.stopReason}).`;
    await print(
      [run],
      `${describeSteps(run.plan)}Replayed ${plural(run.published, "dead letter")}.${stop}\n`,
    );
    return run.published === planned.length ? 0 : 1;
  });
  return isBlocked ? 1 : code;
}

/** Runs `weir dead-letters resolve`. */
export async function resolve(
  context: Context<Selection & PlanOptions & { readonly note?: string }>,
  names: string[],
): Promise<number> {
  const { client, options, print } = context;
  requireOneSelection(options, names);
  const request = { names, ...selectionOf(options), all: options.all === true, note: options.note ?? "" };
  /** Calls until the selection is covered, and returns one response with the total. */
  const resolveAll = async (fields: Parameters<typeof client.deadLetters.resolveDeadLetters>[0]) => {
    const call = (more: object) => client.deadLetters.resolveDeadLetters({ ...fields, ...more }, LONG_CALL);
    const total = await call({});
    while (total.nextPageToken !== "") {
      const page = await call({ pageToken: total.nextPageToken, snapshotTime: total.snapshotTime });
      total.resolved += page.resolved;
      total.nextPageToken = page.nextPageToken;
      if (total.sample.length === 0) total.sample = page.sample;
    }
    return total;
  };
  const response = await resolveAll({ ...request, dryRun: true });
  const { resolved, sample, snapshotTime } = response;
  const isEmpty = resolved === 0n;
  const shown = resolved > sample.length ? ` The table shows only ${sample.length}.` : "";
  const text = isEmpty
    ? "No matching unresolved dead letters.\n"
    : `${describeDeadLetters(sample, "")}\nWould resolve ${plural(resolved, "dead letter")}.${shown}\n`;
  return runPlan(context, { response, text, isEmpty }, "resolve", async () => {
    const run = await resolveAll({ ...request, snapshotTime: snapshotTime!, dryRun: false });
    await print([run], `Resolved ${plural(run.resolved, "dead letter")}.\n`);
  });
}

/** Runs `weir dead-letters redrive`. */
export async function redrive(
  context: Context<Selection & PlanOptions & { readonly rate: number }>,
): Promise<number> {
  const { client, options, print } = context;
  const request = { ...selectionOf(options), maxPerSecond: options.rate };
  const response = await client.deadLetters.startRedrive({ ...request, dryRun: true }, LONG_CALL);
  printWarnings(response);
  const isEmpty = !response.truncated && response.redrive!.counts!.replayed === 0n;
  const text = [
    describeRedrive(response.redrive!),
    response.truncated ? "Counting timed out, so the real numbers are higher.\n" : "",
    isEmpty ? "There is nothing to replay.\n" : "",
  ].join("");
  return runPlan(context, { response, text, isEmpty }, "redrive", async () => {
    const { snapshotTime } = response.redrive!;
    const run = await client.deadLetters.startRedrive({ ...request, snapshotTime, dryRun: false }, LONG_CALL);
    await print([run], `Started ${run.redrive!.name}.\n`);
    process.stderr.write("To follow its progress, run: weir dead-letters redrives\n");
  });
}
