import {
  countDroppedByDeletion,
  dropLimitOf,
  NO_DROP_LIMIT,
} from "../../../lib/frontend/deliveries/drops.ts";
import { type Subscription, toApiJson } from "../../../sdk/deliveries.ts";
import { type DeleteSubscriptionResponse } from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { weirErrorOf } from "../../../sdk/index.ts";
import { Code, hasCode } from "../../command/failure.ts";
import { toText } from "../../command/layout.ts";
import { type PlanOptions, runPlan } from "../../command/subcommand.ts";
import { type Context } from "../../deliveries/subcommand.ts";
import { describeDropped, describeKeptBacklog, describeWarnings } from "../format.ts";
import { create, remove, update } from "./calls.ts";
import { type Change } from "./change.ts";
import { concealed, describePlan, describeSpared } from "./describe.ts";
import { hasSigningSecret, includesPath } from "./fields.ts";
import { type Plan } from "./plan.ts";

/** After any other error, such as a timeout, the change may have been made. */
const REJECTIONS = [
  Code.InvalidArgument,
  Code.NotFound,
  Code.AlreadyExists,
  Code.PermissionDenied,
  Code.ResourceExhausted,
  Code.FailedPrecondition,
  Code.Aborted,
  Code.Unauthenticated,
];

/**
 * Shows a plan that has no problems, asks the user to type `word`, and makes the changes in order. Resolves with the exit
 * code. If a change fails, it says which were made and which were not, and throws the error.
 */
export function applyPlan(context: Context<PlanOptions>, plan: Plan, word: string): Promise<number> {
  const { changes } = plan;
  const shown = { json: toJson(changes), text: describePlan(plan), isEmpty: changes.length === 0 };
  const { json, dryRun } = context.options;
  // JSON then takes the place of the plan's text.
  if (json && (dryRun || shown.isEmpty)) process.stderr.write(toText(plan.spared.map(describeSpared)));
  return runPlan(context, shown, word, async () => {
    let made = 0;
    try {
      for (const change of changes) {
        const [result, lines, note = ""] = await make(context, change);
        made += 1;
        await context.print([result], toText(lines));
        process.stderr.write(note);
      }
    } catch (error) {
      const cause = weirErrorOf(error);
      process.stderr.write(
        describeProgress(changes, made, cause !== undefined && !hasCode(cause, ...REJECTIONS)),
      );
      throw error;
    }
  });
}

async function make(
  { client, options }: Context<PlanOptions>,
  change: Change,
): Promise<
  readonly [result: Subscription | DeleteSubscriptionResponse, lines: readonly string[], note?: string]
> {
  const { name } = change;
  if (change.action === "delete") {
    const maxDroppedDeliveries = options.yes ? undefined : dropLimitOf(countDroppedByDeletion(change.before));
    const response = await remove(client, change.before, { maxDroppedDeliveries });
    const subscription = concealed(response.subscription!);
    return [{ ...response, subscription }, [`Deleted ${name}. ${describeDropped(subscription, "dropped")}`]];
  }
  const { wanted } = change;
  const describeNew = (warnings: readonly string[]): string =>
    describeWarnings(
      name,
      warnings.filter((warning) => !change.warnings.includes(warning)),
    );
  if (change.action === "update") {
    const confirmed = options.yes ? NO_DROP_LIMIT : dropLimitOf(change.expired);
    const dropLimit = change.expired.count === 0 ? undefined : confirmed;
    const { after: updated, warnings } = await update(client, wanted.subscription, dropLimit);
    const filter = includesPath(wanted.hidden ?? [], ["filter"]) ? "THE NEW FILTER" : updated.filter;
    return [
      concealed(updated, wanted.hidden),
      [`Changed ${name}`],
      describeNew(warnings) + describeKeptBacklog(change.before, updated, filter),
    ];
  }
  const { after: created, warnings } = await create(client, wanted);
  const advice = `  Its signing secret is not shown. To get one, run: weir subscriptions rotate-secret ${name} --overlap 0`;
  return [
    concealed(created, wanted.hidden),
    [`Created ${name}`, ...(hasSigningSecret(created) && !wanted.secret ? [advice] : [])],
    describeNew(warnings),
  ];
}

function toJson(changes: readonly Change[]): unknown {
  return {
    subscriptions: changes.flatMap((each) =>
      each.action === "delete" ? [] : [toApiJson(concealed(each.after, each.wanted.hidden))],
    ),
    deletions: changes.flatMap((each) =>
      each.action === "delete" ? [toApiJson(concealed(each.before))] : [],
    ),
  };
}

/** @param isUnknown whether the change that failed may have been made. */
function describeProgress(changes: readonly Change[], made: number, isUnknown: boolean): string {
  const outcomeOf = (index: number): string => {
    if (index < made) return "Applied";
    return index === made && isUnknown ? "May have been applied" : "Not applied";
  };
  return toText([
    `Stopped after ${made} of ${changes.length} changes. Running the command again plans what is left.`,
    ...changes.map(({ action, name }, index) => `  ${outcomeOf(index)}: ${action} ${name}`),
  ]);
}
