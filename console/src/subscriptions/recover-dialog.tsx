import { useState } from "react";

import { type Recovery, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { api } from "../admin/clients.ts";
import { setListParams } from "../admin/navigation.tsx";
import { Choices, fromTimeInput, OptionsDialog, TimeField, toTimeInput } from "../admin/plan.tsx";
import { idOf } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { ConfirmDialog } from "../ui/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { queuedBy, RecoverySummary } from "./recoveries.tsx";

const MODES = [
  { value: "FAILED", label: "Failed deliveries", hint: "Retry the deliveries that Weir gave up on." },
  {
    value: "MISSING",
    label: "Missing deliveries",
    hint: "Backfill stored events that match the filter and have no delivery.",
  },
  {
    value: "ALL",
    label: "All deliveries",
    hint: "Send every matching event, even those that were delivered.",
  },
] as const;

/** Asks what to recover, shows the server's count, and starts the recovery. */
export function RecoverDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const [mode, setMode] = useState<(typeof MODES)[number]["value"]>("FAILED");
  const [sinceText, setSince] = useState(() => toTimeInput(Date.now() - 86_400_000));
  const [untilText, setUntil] = useState("");
  const [isReviewing, setReviewing] = useState(false);
  const [since, until] = [fromTimeInput(sinceText), fromTimeInput(untilText)];
  const title = `Recover deliveries of ${idOf(name)}`;
  if (!isReviewing || since === undefined) {
    return (
      <OptionsDialog
        title={title}
        description="Nothing is sent until you confirm the plan."
        problem={since === undefined ? "Enter the start of the range." : undefined}
        onReview={() => setReviewing(true)}
        onClose={onClose}
      >
        <Choices label="What to recover" options={MODES} value={mode} onChange={setMode} />
        <div className="field-row">
          <TimeField
            label={mode === "FAILED" ? "Failed since" : "Events from"}
            value={sinceText}
            onChange={setSince}
          />
          <TimeField label="Until" hint="Leave empty for no limit." value={untilText} onChange={setUntil} />
        </div>
      </OptionsDialog>
    );
  }
  const start = mode === "FAILED" ? { failedSince: since } : { since };
  const request = { subscription: name, mode: RecoveryMode[mode], ...start, ...(until && { until }) };
  const isEmpty = (plan: { recovery?: Recovery | undefined; truncated: boolean }): boolean =>
    !plan.truncated && queuedBy(plan.recovery) === 0n;
  return (
    <ConfirmDialog
      title={title}
      description="A worker queues these deliveries. Once sent, they cannot be recalled."
      plan={() => api.deliveries.startRecovery({ ...request, dryRun: true })}
      blocked={(plan) => (isEmpty(plan) ? "There is nothing to recover." : undefined)}
      phrase="recover"
      action="Start recovery"
      run={() =>
        api.deliveries
          .startRecovery({ ...request, dryRun: false })
          .then(() => setListParams({ tab: "recoveries" }))
      }
      onClose={onClose}
    >
      {(plan) => (
        <>
          {plan.recovery && <RecoverySummary recovery={plan.recovery} />}
          {isEmpty(plan) && <Notice>There is nothing to recover in this range.</Notice>}
          {plan.truncated && (
            <Notice tone="warning">Counting reached its time limit. The real number is higher.</Notice>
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
        </>
      )}
    </ConfirmDialog>
  );
}
