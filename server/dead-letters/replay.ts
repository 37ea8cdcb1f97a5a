import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type HandlerContext } from "@connectrpc/connect";
import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type Violation } from "#core/reason.ts";
import {
  type ReplayDeadLettersRequest,
  type ReplayDeadLettersResponseSchema,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { auditKey, auditOutcome } from "../audit/interceptor.ts";
import { type Selection, readSelection, readNames, warnOfConflicts } from "./selection.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { type DeadLetterOptions } from "./options.ts";
import { planSelected, planNamed, type Step } from "./replay-plan.ts";
import { runPlan, toMessage } from "./replay-run.ts";

const MAX_REPLAYS = 200;

/** The ReplayDeadLetters handler. It builds a plan, and runs it if dry_run is false. */
export function createReplay(options: DeadLetterOptions) {
  return (
    request: ReplayDeadLettersRequest,
    context: HandlerContext,
  ): Promise<MessageInitShape<typeof ReplayDeadLettersResponseSchema>> => {
    const { selection, names, limit } = readRequest(request);
    const isDry = request.dryRun ?? true;
    const arrivedAt = context.values.get(auditKey)?.arrivedAt ?? performance.now();
    return options.withPermit(context, async () => {
      const { signal } = context;
      const plan =
        names.length > 0
          ? await planNamed(options, names, arrivedAt, signal)
          : await planSelected(options, selection, limit, signal);
      const warnings = names.length > 0 ? [] : await warnOfConflicts(options, selection);
      if (!isDry && names.length > 0) rejectUnsatisfiable(plan.steps);
      const { steps, ...run } = isDry
        ? { steps: plan.steps.map(toMessage), published: 0, refused: 0 }
        : await runPlan(options, plan.steps, context);
      const skipped = plan.steps.filter((step) => step.plan.action !== "REPLAY").length;
      const { scanned, truncated } = plan;
      // A run that stopped early is resumed by repeating the same request.
      const nextPageToken = "stoppedAt" in run && run.stoppedAt !== undefined ? "" : plan.nextPageToken;
      auditOutcome(context, { ...run, skipped, scanned, truncated });
      return {
        plan: steps,
        ...run,
        skipped,
        scanned: BigInt(scanned),
        truncated,
        nextPageToken,
        dryRun: isDry,
        warnings,
      };
    });
  };
}

function readRequest({ names, filter, reason, limit, pageToken }: ReplayDeadLettersRequest): {
  readonly selection: Selection;
  readonly names: readonly DeadLetterIdentity[];
  readonly limit: number;
} {
  const fields = createRequestFields();
  const selection = readSelection({ filter, reason, pageToken }, "oldest", fields);
  const identities = readNames(names, fields);
  if (names.length > 0 && (filter !== "" || reason !== "" || limit !== 0 || pageToken !== ""))
    fields.check("names", "names cannot be combined with filter, reason, limit or page_token.");
  if (limit < 0)
    fields.check(
      "limit",
      `limit is ${limit}. Use 1 to ${MAX_REPLAYS}, or 0 for the default of ${MAX_REPLAYS}.`,
    );
  fields.throwIfInvalid();
  return { selection, names: identities, limit: Math.min(limit || MAX_REPLAYS, MAX_REPLAYS) };
}

/** @throws ConnectError if any named dead letter cannot be replayed. */
function rejectUnsatisfiable(steps: readonly Step[]): void {
  const violations = steps.flatMap(({ name, plan }): Violation[] =>
    plan.action === "REPLAY"
      ? []
      : [{ field: name, reason: "REPLAY_SET_UNSATISFIABLE", description: `${plan.action}: ${plan.why}` }],
  );
  if (violations.length === 0) return;
  throw toConnectError({
    code: Code.FailedPrecondition,
    reason: "REPLAY_SET_UNSATISFIABLE",
    message: `${violations.length} of the ${steps.length} named dead letters cannot be replayed, so none was published. See the error details, or use a dry run for the full list.`,
    violations,
    metadata: { unsatisfiable: String(violations.length) },
  });
}
