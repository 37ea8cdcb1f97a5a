import { Option } from "commander";

import { type Recovery, RecoveryMode, SubscriptionState } from "../../sdk/deliveries.ts";
import {
  CANCELLATION_INCOMPLETE,
  countOf,
  findRunningRecovery,
  isEmpty,
  prepareCancellation,
  warnOfStopping,
  WHY_PAUSE,
} from "../../lib/frontend/deliveries/backlog.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { ask, canAsk, confirm } from "../command/confirm.ts";
import { nameOf } from "../command/layout.ts";
import { type PlanOptions, withPlanOptions } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { formatCount } from "../output/progress.ts";
import { dismissOverdue } from "./dismiss.ts";
import { describeDelivery } from "./format.ts";
import {
  filterOption,
  howTo,
  PLAN_CALL,
  printPlanWarnings,
  printRecovery,
  type RecoveryResponse,
  type Selection,
} from "./recover.ts";
import { describeExactCommand, planTokenOption, type ReviewedPlan } from "./reviewed-plan.ts";
import { addTenantOption, type Context, handle, subscriptionName, WRITE_SCOPE } from "./subcommand.ts";

/** What to do before a cancellation starts. */
interface Steps {
  pause?: boolean;
  stopRecovery?: boolean;
}

interface CancelOptions extends Selection, Readonly<Steps>, ReviewedPlan, PlanOptions {
  readonly all?: true;
  readonly overdue?: true;
}

/** A step that would help, and that the options did not ask for. */
interface Offer {
  readonly step: keyof Steps;
  readonly flag: string;
  readonly reason: string;
  readonly action: string;
}

const NO_MATCH = "No unfinished delivery matches, so there is nothing to cancel.";

/** Defines `weir deliveries cancel`. */
export function defineCancel(group: WeirCommand): void {
  const command = addTenantOption(group.command("cancel"))
    .description(
      "Cancel one unfinished delivery, or many deliveries of a subscription. A bulk cancellation shows a plan and asks for confirmation. Without a terminal it only shows the plan, unless --yes is given",
    )
    .argument("<target>", "a delivery's name (subscriptions/{id}/deliveries/{id}), or a subscription's id")
    .addOption(filterOption("the deliveries of events that match this filter"))
    .option(
      "--since <time>",
      "the deliveries of events from this time on, such as now-1h or an RFC 3339 time",
      timestamp,
    )
    .option("--until <time>", "the deliveries of events before this time", timestamp)
    .addOption(new Option("--all", "every unfinished delivery").conflicts(["filter", "since", "until"]))
    .addOption(
      new Option(
        "--overdue",
        "the deliveries whose expected follow-up has not come by their deadline",
      ).conflicts(["filter", "since", "until", "all", "pause", "stopRecovery", "planToken"]),
    )
    .option("--pause", "pause the subscription first. It stays paused")
    .option("--stop-recovery", "stop the subscription's running recovery first")
    .addOption(planTokenOption());
  handle(withPlanOptions(command), `${WRITE_SCOPE}, and events.read to cancel many`, cancel, {
    1: "not confirmed, or the cancellation is incomplete because the event log cannot be reached",
  });
}

async function cancel(context: Context<CancelOptions>, target: string): Promise<number | void> {
  const { client, options, print } = context;
  const isBulk = [options.filter, options.since, options.until, options.all].some(Boolean);
  if (!target.includes("/deliveries/")) {
    if (options.overdue) return dismissOverdue(context, subscriptionName(target, options));
    if (isBulk) return cancelMany(context, subscriptionName(target, options));
    throw new UsageError(
      "Give a delivery's name, or a subscription with --filter, --since, --until or --all.",
    );
  }
  if (
    isBulk ||
    options.overdue ||
    options.pause ||
    options.stopRecovery ||
    options.dryRun ||
    options.planToken
  )
    throw new UsageError("These options need a subscription. To cancel one delivery, give only its name.");
  const { delivery, warnings } = await client.deliveries.cancelDelivery({ name: target });
  await print([delivery!], describeDelivery(delivery!));
  for (const warning of warnings) process.stderr.write(`Warning: ${warning}\n`);
}

async function cancelMany(context: Context<CancelOptions>, name: string): Promise<number> {
  const { client, options } = context;
  const { filter = "", since, until, all = false } = options;
  const request = { subscription: name, filter, since, until, all, planToken: options.planToken ?? "" };
  const count = () => client.deliveries.cancelDeliveries({ ...request, dryRun: true }, PLAN_CALL);
  // Also with --yes, so that a request that is rejected or selects nothing pauses nothing.
  let plan = await count();
  const { state } = (await client.subscriptions.getSubscription({ name })).subscription!;
  const running = await findRunningRecovery(client, name);

  // A running recovery may yet queue deliveries that match.
  if (isEmpty(plan) && !running) {
    const unpaused = options.pause && state === SubscriptionState.ACTIVE ? ", and was not paused" : "";
    await printRecovery(context, plan);
    process.stderr.write(`${NO_MATCH} The subscription is unchanged${unpaused}.\n`);
    return 0;
  }

  const steps = await agreeOnSteps(context, plan, state, running);
  if (typeof steps === "number") return steps;
  // With --yes, nobody has reviewed this count, so the cancellation covers all that comes before its start.
  if (!options.yes) request.planToken = plan.planToken;
  const pauses = steps.pause === true && state === SubscriptionState.ACTIVE;
  await prepareCancellation(client, name, { pauses, running }, (change) =>
    process.stderr.write(`${change}\n`),
  );
  if (running && isEmpty(plan)) plan = await count();
  if (isEmpty(plan)) {
    await printRecovery(context, plan);
    process.stderr.write(`${NO_MATCH}\n`);
    return 0;
  }
  const more = plan.recovery!.hasUnstoredEvents
    ? ", and those of matching events that are not stored yet"
    : "";
  const planned = formatCount(Number(countOf(plan.recovery)));
  process.stderr.write(`Deliveries to cancel: ${plan.truncated ? "at least " : ""}${planned}${more}.\n`);
  const started = await client.deliveries.cancelDeliveries({ ...request, dryRun: false }, PLAN_CALL);
  await printRecovery(context, started);
  if (options.yes) printPlanWarnings(plan, started);
  process.stderr.write(
    `To undo it, run: weir deliveries recover ${name} --cancellation ${started.recovery!.name}\n`,
  );
  if (started.recovery!.incomplete) {
    process.stderr.write(`${CANCELLATION_INCOMPLETE}\n`);
    return 1;
  }
  if (pauses || state !== SubscriptionState.ACTIVE)
    process.stderr.write(
      `The subscription stays ${pauses ? "paused" : nameOf(SubscriptionState, state)}. Once the deliveries are cancelled, run: weir subscriptions resume ${name}\n`,
    );
  return 0;
}

/** Shows the plan and asks, unless --yes is given. Returns the steps to take first, or the exit code if nothing may change. */
async function agreeOnSteps(
  context: Context<CancelOptions>,
  plan: RecoveryResponse,
  state: SubscriptionState,
  running: Recovery | undefined,
): Promise<Steps | number> {
  const { options } = context;
  const offers = listOffers(options, state, running);
  const hints = offers.map(({ reason, flag, action }) => `${reason} Add ${flag} to ${action}.\n`).join("");
  if (options.yes && !options.dryRun) return running && !options.stopRecovery ? refuse(hints) : options;

  await printRecovery(context, plan);
  if (options.dryRun || options.json || !canAsk()) {
    process.stderr.write(
      `This is a plan, and nothing was changed.\n${hints}${howTo("cancel them", options)}\n`,
    );
    process.stderr.write(
      describeExactCommand("cancel", plan, {
        "--all": options.all,
        "--filter": options.filter,
        "--since": options.since,
        "--until": options.until,
        "--pause": options.pause,
        "--stop-recovery": options.stopRecovery,
      }),
    );
    return 0;
  }
  const steps: Steps = { ...options };
  for (const { step, reason, action } of offers) {
    const answer = await ask(`${reason}\nDo you want to ${action}? [y/N] `);
    if (answer === undefined) return refuse("");
    steps[step] = /^y(es)?$/i.test(answer);
  }
  if (running && !steps.stopRecovery) return refuse("Wait until the recovery has ended.\n");
  return (await confirm("cancel")) ? steps : 1;
}

function listOffers(chosen: Steps, state: SubscriptionState, running: Recovery | undefined): Offer[] {
  const offers: Offer[] = [];
  if (state === SubscriptionState.ACTIVE && !chosen.pause) {
    offers.push({ step: "pause", flag: "--pause", reason: WHY_PAUSE, action: "pause it first" });
  }
  if (running && !chosen.stopRecovery) {
    const reason =
      `${running.name} (${nameOf(RecoveryMode, running.mode)}) is running, and only one can at a time. ${warnOfStopping(running)}`.trimEnd();
    offers.push({ step: "stopRecovery", flag: "--stop-recovery", reason, action: "stop it first" });
  }
  return offers;
}

function refuse(advice: string): number {
  process.stderr.write(`Nothing was changed.\n${advice}`);
  return 1;
}
