import { type Timestamp } from "@bufbuild/protobuf/wkt";

import { type DeliverySelection, type Recovery, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import {
  CANCELLATION_INCOMPLETE,
  countOf,
  isEmpty,
  type RecoveryPlan,
} from "#frontend/deliveries/backlog.ts";
import { describeSelection } from "#frontend/deliveries/summary.ts";
import { api } from "../admin/clients.ts";
import { formatCount, formatTime } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Checkbox } from "../ui/forms/fields.tsx";
import { Time } from "../ui/time.tsx";
import { useErrorName } from "./summary/error-name.ts";

// How to start and describe a recovery. A cancellation is a recovery with the mode CANCEL.

/** The conditions of a selection that are set. */
export type Selection = Partial<Omit<DeliverySelection, "$typeName" | "$unknown">>;

/** What to recover. */
export type RecoveryRequest = Pick<Recovery, "subscription" | "mode" | "since" | "failedSince" | "until"> & {
  readonly filter?: string;
  readonly selection?: Selection | undefined;
  readonly allowRepeats?: boolean;
  readonly includeWaiting?: boolean;
  /** The name of the one cancellation to undo. */
  readonly cancellation?: string;
};

const ACTIONS: Partial<Record<RecoveryMode, string>> = {
  [RecoveryMode.FAILED]: "Retry failed",
  [RecoveryMode.MISSING]: "Send missing",
  [RecoveryMode.ALL]: "Send all",
  [RecoveryMode.UNDO_CANCEL]: "Undo cancel",
  [RecoveryMode.CANCEL]: "Cancel",
};

/** Plans a recovery, or given its plan, starts it and keeps to that plan. */
export function recover(
  {
    filter = "",
    selection,
    failedSince,
    allowRepeats = false,
    includeWaiting = false,
    cancellation = "",
    ...request
  }: RecoveryRequest,
  plan?: RecoveryPlan,
): Promise<RecoveryPlan> {
  return selection
    ? api.deliveries.recoverSelectedDeliveries({ ...request, selection, filter, ...stepOf(plan) })
    : api.deliveries.recoverDeliveries({
        ...request,
        failedSince,
        filter,
        allowRepeats,
        includeWaiting,
        cancellation,
        ...stepOf(plan),
      });
}

function stepOf(plan: RecoveryPlan | undefined): { dryRun: boolean; planToken: string } {
  return { dryRun: plan === undefined, planToken: plan?.planToken ?? "" };
}

/** Whether a recovery is a cancellation that has ended, and has cancelled something. */
export function isUndoable(recovery: Recovery): boolean {
  return recovery.mode === RecoveryMode.CANCEL && recovery.endTime !== undefined && countOf(recovery) > 0n;
}

/** The request that undoes exactly this cancellation. */
export function undoOf({ subscription, name }: Recovery): RecoveryRequest {
  return { subscription, mode: RecoveryMode.UNDO_CANCEL, cancellation: name };
}

/**
 * Like {@link recover}, for a cancellation. Without a filter or a time, it selects every unfinished delivery. Rejects if it has
 * started, but is incomplete.
 */
export async function cancelDeliveries(
  request: Pick<RecoveryRequest, "subscription" | "filter" | "since" | "until">,
  plan?: RecoveryPlan,
): Promise<RecoveryPlan> {
  const all = !request.filter && !request.since && !request.until;
  const response = await api.deliveries.cancelDeliveries({ ...request, all, ...stepOf(plan) });
  if (plan && response.recovery?.incomplete) throw new Error(CANCELLATION_INCOMPLETE);
  return response;
}

/** Whether a plan is certain to start only if repeats are allowed. */
export function needsRepeats({ recovery }: RecoveryPlan): boolean {
  return recovery?.mode === RecoveryMode.MISSING && Boolean(recovery.counts?.mayRepeat);
}

/** The choice to allow repeats, for a backfill that may need it. */
export function AllowRepeats({
  plan,
  ...choice
}: {
  readonly plan: RecoveryPlan;
  readonly checked: boolean;
  readonly onChange: (checked: boolean) => void;
}) {
  const isOffered = needsRepeats(plan) || (plan.truncated && plan.recovery?.mode === RecoveryMode.MISSING);
  return isOffered && <Checkbox label="Also send events that may have been delivered before" {...choice} />;
}

/** A mode with the start of its range: when a delivery failed or was cancelled, or else the time of its event. */
export function startingAt(mode: keyof typeof RecoveryMode, since: Timestamp | undefined) {
  const isByEnd = mode === "FAILED" || mode === "UNDO_CANCEL";
  return { mode: RecoveryMode[mode], ...(isByEnd ? { failedSince: since } : { since }) };
}

/** What a recovery does, in two words. */
export function actionOf({ mode, catchUp, selection }: Recovery): string {
  if (selection && mode === RecoveryMode.ALL) return "Send again";
  if (catchUp) return "Catch up";
  return ACTIONS[mode] ?? "Unknown";
}

/** What a recovery covers. */
export function RecoverySummary({ recovery }: { readonly recovery: Recovery }) {
  const [planned, done] =
    recovery.mode === RecoveryMode.CANCEL
      ? ["Deliveries to cancel", "Cancelled so far"]
      : ["Deliveries to queue", "Queued so far"];
  return (
    <Details
      items={[
        ["Action", actionOf(recovery)],
        ["Range", <Range {...recovery} />],
        ["Filter", recovery.filter && <code>{recovery.filter}</code>],
        [recovery.dryRun ? planned : done, <strong>{formatCount(countOf(recovery))}</strong>],
      ]}
    />
  );
}

/** What a plan covers, and whether its count is complete. */
export function PlanSummary({ plan }: { readonly plan: RecoveryPlan }) {
  return (
    <>
      {plan.recovery && <RecoverySummary recovery={plan.recovery} />}
      {isEmpty(plan) && <Notice>This selects no deliveries.</Notice>}
      {plan.truncated && (
        <Notice tone="warning">Counting reached its time limit. The real number is higher.</Notice>
      )}
      <PlanWarnings recovery={plan.recovery} />
    </>
  );
}

/** What the server says about a plan. */
export function PlanWarnings({ recovery }: Pick<RecoveryPlan, "recovery">) {
  return recovery?.warnings.map((warning) => (
    <Notice key={warning} tone="warning">
      {warning}
    </Notice>
  ));
}

/** A recovery's selection and time range, and which time that refers to. */
export function Range({ subscription, selection, ...range }: RecoveryRequest) {
  const chosenZone = useStore(zone);
  const error = useErrorName(subscription, selection?.error ?? "");
  if (selection === undefined) return <TimeRange {...range} />;
  return (
    <>
      Selected by {describeSelection({ ...selection, error }, (time) => formatTime(time, chosenZone))}
      {(range.since ?? range.until) && (
        <>
          . <TimeRange {...range} />
        </>
      )}
    </>
  );
}

function TimeRange({
  mode,
  since,
  failedSince,
  until,
  includeWaiting,
  cancellation,
}: Omit<RecoveryRequest, "subscription">) {
  if (cancellation)
    return (
      <>
        The deliveries of the cancellation at <Time value={failedSince} />
      </>
    );
  const start = failedSince ?? since;
  const ended = mode === RecoveryMode.UNDO_CANCEL ? "Cancelled" : "Failures";
  if (start === undefined && until === undefined) return "Events of any time";
  return (
    <>
      {failedSince ? ended : "Events"}{" "}
      {start && (
        <>
          from <Time value={start} />{" "}
        </>
      )}
      {until && (
        <>
          {start ? "to" : "before"} <Time value={until} />
        </>
      )}
      {includeWaiting && " and waiting retries"}
    </>
  );
}
