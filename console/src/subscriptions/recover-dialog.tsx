import { useQuery } from "@connectrpc/connect-query";
import { useState } from "react";
import { useLocation } from "wouter";

import { DAY_MS } from "#core/time-units.ts";
import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { isEmpty, UNDO_SKIPS } from "#frontend/deliveries/backlog.ts";
import { Choices, OptionsDialog } from "../admin/plan.tsx";
import { plural } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { QueueWaitNotice } from "./queue-wait.tsx";
import { subscriptionLabel } from "./names.ts";
import {
  AllowRepeats,
  needsRepeats,
  PlanSummary,
  recover,
  type RecoveryRequest,
  startingAt,
} from "./recovery.tsx";
import { useFilterField, useRangeFields } from "./recovery-fields.tsx";
import { TenantNotice } from "./tenant-notice.tsx";

/** What a recovery can send. */
export const MODES = [
  { value: "FAILED", label: "Failed deliveries", hint: "Retry the deliveries that Weir gave up on." },
  {
    value: "MISSING",
    label: "Missing deliveries",
    hint: "Backfill stored events that match the filter and have no delivery.",
  },
  {
    value: "ALL",
    label: "All deliveries",
    hint: "Send every matching event, even events that were delivered. Unfinished and cancelled deliveries stay as they are.",
  },
  {
    value: "UNDO_CANCEL",
    label: "Cancelled deliveries",
    hint: "Queue everything again that was cancelled in a period. To undo one cancellation, use Undo under Recoveries.",
  },
] as const;

/** The value of one of MODES. */
export type Mode = (typeof MODES)[number]["value"];

const FINISHED = {
  value: "FINISHED",
  label: "What finished in a period",
  hint: "Resend the deliveries that succeeded or failed in that period, however old their events are. Use this after a bad deploy.",
} as const;

const RANGE_LABELS = {
  FAILED: "Failed since",
  MISSING: "Events from",
  ALL: "Events from",
  UNDO_CANCEL: "Cancelled since",
  FINISHED: "Finished since",
};

/** Asks what to recover, shows the server's count, and starts the recovery. */
export function RecoverDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const [mode, setMode] = useState<Mode | "FINISHED">("FAILED");
  const range = useRangeFields(DAY_MS);
  const { filter, problem, field } = useFilterField(name);
  const [isReviewing, setReviewing] = useState(false);
  const { since, until } = range;
  if (isReviewing) {
    const selected =
      mode === "FINISHED"
        ? { mode: RecoveryMode.ALL, selection: { finishedSince: since, finishedUntil: until } }
        : { ...startingAt(mode, since), until };
    const request = { subscription: name, ...selected, filter };
    return <RecoveryPlan request={request} onClose={onClose} />;
  }
  return (
    <OptionsDialog
      title={`Recover deliveries of ${subscriptionLabel(name)}`}
      description="Nothing is sent until you confirm the plan."
      problem={range.problem ?? problem}
      onReview={() => setReviewing(true)}
      onClose={onClose}
    >
      <Choices label="What to recover" options={[...MODES, FINISHED]} value={mode} onChange={setMode} />
      {range.fields(RANGE_LABELS[mode])}
      {field}
    </OptionsDialog>
  );
}

interface RecoveryPlanProps {
  readonly request: RecoveryRequest;
  readonly onClose: () => void;
}

/** Shows the server's count, starts the recovery, and opens the subscription's list of recoveries. */
export function RecoveryPlan({ request: initial, onClose }: RecoveryPlanProps) {
  // A plan is valid only for its own request, and a range such as "the last hour" moves with each render.
  const [request] = useState(initial);
  const [, navigate] = useLocation();
  const [allowRepeats, setAllowRepeats] = useState(false);
  const name = request.subscription;
  const { data } = useQuery(SubscriptionService.method.getSubscription, { name });
  return (
    <ConfirmDialog
      title={`Recover deliveries of ${subscriptionLabel(name)}`}
      description="A worker queues these deliveries. Once sent, they cannot be recalled."
      plan={() => recover(request)}
      blocked={(plan) => {
        if (needsRepeats(plan) && !allowRepeats) return "Accept the repeats, or choose a later start.";
        return isEmpty(plan) ? "There is nothing to recover." : undefined;
      }}
      phrase="recover"
      action="Start recovery"
      run={(plan) =>
        recover({ ...request, allowRepeats }, plan).then(() =>
          navigate(href("/subscriptions", { name, tab: "recoveries" })),
        )
      }
      onClose={onClose}
    >
      {(plan) => (
        <>
          <TenantNotice name={name}>Its endpoint will get these events, however old they are.</TenantNotice>
          <PlanSummary plan={plan} />
          <QueueWaitNotice subscription={data?.subscription} />
          {request.mode === RecoveryMode.UNDO_CANCEL && !request.cancellation && (
            <Notice tone="neutral">{UNDO_SKIPS}</Notice>
          )}
          {Boolean(plan.recovery?.counts?.replayed) && (
            <Notice tone="warning">
              The receiver gets {plural(plan.recovery?.counts?.replayed ?? 0, "delivered event")} again. The
              webhook-id stays the same.
            </Notice>
          )}
          {Boolean(plan.recovery?.counts?.mayRepeat) && (
            <Notice tone="warning">
              The receiver may already have seen {plural(plan.recovery?.counts?.mayRepeat ?? 0, "event")},
              because older delivery records have expired. The webhook-id stays the same.
            </Notice>
          )}
          <AllowRepeats plan={plan} checked={allowRepeats} onChange={setAllowRepeats} />
        </>
      )}
    </ConfirmDialog>
  );
}
