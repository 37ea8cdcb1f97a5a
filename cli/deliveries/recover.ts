import { InvalidArgumentError, Option } from "commander";

import { type Recovery, RecoveryMode } from "../../sdk/deliveries.ts";
import { countOf, isEmpty, UNDO_SKIPS } from "../../lib/frontend/deliveries/backlog.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { type PlanOptions } from "../command/subcommand.ts";
import { type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { formatCount } from "../output/progress.ts";
import { describeRecovery } from "./format.ts";
import { describeExactCommand, planTokenOption, type ReviewedPlan } from "./reviewed-plan.ts";
import { addSelectionOptions, selectionOf, type SelectionOptions } from "./selection.ts";
import { addTenantOption, type Context, EXPOSE_SCOPES, handle, subscriptionName } from "./subcommand.ts";

const MODES = {
  failed: RecoveryMode.FAILED,
  missing: RecoveryMode.MISSING,
  all: RecoveryMode.ALL,
  "undo-cancel": RecoveryMode.UNDO_CANCEL,
};

/** The options with which both `recover` and `cancel` select deliveries. */
export interface Selection {
  readonly filter?: string;
  readonly since?: Timestamp;
  readonly until?: Timestamp;
}

interface RecoverOptions extends Selection, SelectionOptions, ReviewedPlan, PlanOptions {
  readonly cancellation?: string;
  readonly failedSince?: Timestamp;
  readonly mode: keyof typeof MODES;
  readonly allowRepeats?: true;
}

/** The response to a request that plans or starts a recovery. */
export type RecoveryResponse = Parameters<Context["print"]>[0][number] & {
  readonly recovery?: Recovery | undefined;
  readonly truncated: boolean;
  readonly planToken: string;
};

/** A plan counts for as long as the server allows. */
export const PLAN_CALL = { timeoutMs: 60_000 };

/** Defines `weir deliveries recover`. */
export function defineRecover(group: WeirCommand): void {
  const command = addTenantOption(group.command("recover"))
    .description(
      "Retry the failed or cancelled deliveries of a time range, backfill missing deliveries, or resend delivered events too. Selecting by error, consumer or version needs no range, and also retries waiting deliveries immediately. The command only shows the plan, unless --yes is given",
    )
    .argument("<subscription>", "the subscription's id")
    .addOption(
      new Option(
        "--failed-since <time>",
        "retry the deliveries that failed or were cancelled since this time, such as now-1d or an RFC 3339 time",
      )
        .argParser(timestamp)
        .conflicts(["since", "finishedSince", "finishedUntil"]),
    )
    .option("--since <time>", "select by event time instead, from this time on", timestamp)
    .option("--until <time>", "the end of the range (default: no limit)", timestamp)
    .addOption(
      new Option(
        "--cancellation <name>",
        "instead of a range, undo exactly this cancellation. weir deliveries recoveries lists the names",
      )
        .implies({ mode: "undo-cancel" })
        .conflicts([
          "since",
          "until",
          "failedSince",
          "error",
          "consumer",
          "consumerVersion",
          "finishedSince",
          "finishedUntil",
        ]),
    );
  addSelectionOptions(command)
    .addOption(filterOption("only events that match this filter as well as the subscription's filter"))
    .addOption(
      new Option(
        "--mode <mode>",
        "failed: retry failed deliveries. missing: backfill matching events that have no delivery. all: do both, and resend delivered events, but not cancelled deliveries. undo-cancel: queue cancelled deliveries again. In a range, the subscription's filter must match them",
      )
        .choices(Object.keys(MODES))
        .default("failed"),
    )
    .option("--allow-repeats", "let --mode missing send events again whose deliveries are no longer kept")
    .addOption(planTokenOption())
    .option("--dry-run", "only show the plan, even with --yes")
    .option("--yes", "start the recovery");
  handle(command, EXPOSE_SCOPES, recover);
}

/** An option that takes a filter. It rejects an empty filter, with which an unset shell variable would select everything. */
export function filterOption(description: string, flag = "--filter"): Option {
  return new Option(`${flag} <filter>`, `${description} (see docs/reference/filter.md)`).argParser((text) => {
    if (text.trim() === "") throw new InvalidArgumentError("The filter is empty.");
    return text;
  });
}

/** Prints a plan, or a recovery that has started and how to follow it. */
export async function printRecovery({ print }: Context, response: RecoveryResponse): Promise<void> {
  const recovery = response.recovery!;
  await print([response], describeRecovery(recovery));
  if (response.truncated) process.stderr.write("Counting timed out, so the real numbers are higher.\n");
  printWarnings(response);
  if (!recovery.dryRun)
    process.stderr.write(
      `To follow its progress, run: weir deliveries recoveries ${recovery.subscription}\n`,
    );
}

/** Prints what the server warns of. */
export function printWarnings({ recovery }: Pick<RecoveryResponse, "recovery">): void {
  for (const warning of recovery!.warnings) process.stderr.write(`${warning}\n`);
}

/** Prints the warnings of a plan that the recovery did not repeat when it started. */
export function printPlanWarnings(plan: RecoveryResponse, started: RecoveryResponse): void {
  for (const warning of plan.recovery!.warnings)
    if (!started.recovery!.warnings.includes(warning)) process.stderr.write(`${warning}\n`);
}

/** Says which options turn a plan into the action. */
export function howTo(action: string, { dryRun }: PlanOptions): string {
  return `${dryRun ? "Use --yes without --dry-run" : "Add --yes"} to ${action}.`;
}

async function recover(context: Context<RecoverOptions>, subscription: string): Promise<void> {
  const { client, options } = context;
  const { since, failedSince, until, filter, mode, cancellation = "", allowRepeats = false } = options;
  const dryRun = options.dryRun ?? !options.yes;
  const selection = selectionOf(options);
  checkRange(options, selection !== undefined);
  const request = {
    subscription: subscriptionName(subscription, options),
    since,
    failedSince,
    until,
    mode: MODES[mode],
    allowRepeats,
    cancellation,
  };
  function call(isPlan: boolean): Promise<RecoveryResponse> {
    const { deliveries } = client;
    const common = {
      subscription: request.subscription,
      mode: request.mode,
      dryRun: isPlan,
      filter: filter ?? "",
      planToken: options.planToken ?? "",
    };
    if (selection !== undefined) {
      // With --failed-since, --until is a time of finishing too.
      const range = failedSince
        ? { selection: { ...selection, finishedSince: failedSince, finishedUntil: until } }
        : { selection, since, until };
      return deliveries.recoverSelectedDeliveries({ ...common, ...range }, PLAN_CALL);
    }
    return deliveries.recoverDeliveries({ ...request, ...common }, PLAN_CALL);
  }
  // Only a plan warns of events that will arrive out of order, expire, or be missing.
  const mayWarn = async (): Promise<boolean> =>
    mode !== "failed" ||
    (await client.subscriptions.getSubscription({ name: request.subscription })).subscription!.ordered;
  const plan = dryRun || selection !== undefined || (await mayWarn()) ? await call(true) : undefined;
  // A mistyped key or version selects nothing, and a recovery of nothing would look like a success.
  const selectsNothing = selection !== undefined && isEmpty(plan!);
  const response = dryRun || selectsNothing ? plan! : await call(false);
  await printRecovery(context, response);
  if (plan) printPlanWarnings(plan, response);
  if (selectsNothing)
    process.stderr.write(
      `No delivery matches, so nothing was started. To see the errors, consumers and versions that there are, use --by with: weir deliveries summary ${request.subscription}\n`,
    );
  else if (selection !== undefined && !dryRun)
    process.stderr.write(
      `Deliveries to send: ${plan!.truncated ? "at least " : ""}${formatCount(Number(countOf(plan!.recovery)))}.\n`,
    );
  if (
    selection !== undefined &&
    mode !== "undo-cancel" &&
    (failedSince ?? selection.finishedSince ?? selection.finishedUntil)
  )
    process.stderr.write("A time of finishing leaves out the deliveries that still wait for a retry.\n");
  if (mode === "undo-cancel" && cancellation === "") process.stderr.write(`${UNDO_SKIPS}\n`);
  if (mode === "all")
    process.stderr.write(
      "This leaves out cancelled deliveries. To queue those again, use --mode undo-cancel.\n",
    );
  if (mode === "all" && since !== undefined)
    process.stderr.write(
      "--since is the time of the event, so this leaves out older events that were handled since then. To select those too, use --finished-since or --consumer-version instead.\n",
    );
  if (mode === "failed" && selection?.error === "")
    process.stderr.write(
      "This leaves out deliveries that succeeded. To send those again too, add --mode all.\n",
    );
  if (dryRun && mode === "missing" && !allowRepeats && plan!.recovery!.counts?.mayRepeat)
    process.stderr.write("This may send delivered events again. Narrow the range, or add --allow-repeats.\n");
  if (dryRun && !selectsNothing)
    process.stderr.write(
      `This is a plan, and nothing was changed. ${howTo("start the recovery", options)}\n${describeCommand(response, options)}`,
    );
}

function describeCommand(plan: RecoveryResponse, options: RecoverOptions): string {
  return describeExactCommand("recover", plan, {
    "--mode": options.mode,
    "--cancellation": options.cancellation,
    "--failed-since": options.failedSince,
    "--since": options.since,
    "--until": options.until,
    "--error": options.error,
    "--consumer": options.consumer,
    "--consumer-version": options.consumerVersion,
    "--finished-since": options.finishedSince,
    "--finished-until": options.finishedUntil,
    "--filter": options.filter,
    "--allow-repeats": options.allowRepeats,
  });
}

function checkRange({ since, failedSince, cancellation, mode }: RecoverOptions, hasSelection: boolean): void {
  if (cancellation && mode !== "undo-cancel")
    throw new UsageError("--cancellation undoes a cancellation. Leave out --mode.");
  if (since === undefined && failedSince === undefined && !cancellation && !hasSelection)
    throw new UsageError(
      "Give the start of the range: --failed-since TIME, or --since TIME for event times. Or select by --error, --consumer, --consumer-version or --finished-since.",
    );
  if (mode === "missing" && hasSelection)
    throw new UsageError(
      "--mode missing is for events without a delivery. Select them with --since, --until and --filter.",
    );
  if (failedSince !== undefined && (mode === "missing" || mode === "all"))
    throw new UsageError(
      `--mode ${mode} selects by event time. Use --since instead of --failed-since${mode === "all" ? ", or --finished-since" : ""}.`,
    );
}
