import { useState } from "react";

import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import {
  findRunningRecovery,
  isEmpty,
  prepareCancellation,
  warnOfStopping,
  WHY_PAUSE,
} from "#frontend/deliveries/backlog.ts";
import { api } from "../admin/clients.ts";
import { setListParams } from "../admin/navigation.tsx";
import { OptionsDialog } from "../admin/plan.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Checkbox } from "../ui/forms/fields.tsx";
import { subscriptionLabel } from "./names.ts";
import { actionOf, cancelDeliveries, PlanSummary } from "./recovery.tsx";
import { useFilterField, useRangeFields } from "./recovery-fields.tsx";
import { TenantNotice } from "./tenant-notice.tsx";

interface CancelDialogProps {
  readonly subscription: Subscription;
  readonly onClose: () => void;
}

/** Asks which unfinished deliveries to cancel, shows their number, and offers to pause and to stop a recovery first. */
export function CancelDialog({ subscription: { name, state }, onClose }: CancelDialogProps) {
  const range = useRangeFields();
  const { filter, problem, field } = useFilterField(name);
  const [isReviewing, setReviewing] = useState(false);
  const [pauses, setPauses] = useState(false);
  const [stops, setStops] = useState(false);
  const title = `Cancel deliveries of ${subscriptionLabel(name)}`;
  if (!isReviewing) {
    return (
      <OptionsDialog
        title={title}
        description="Leave the fields empty to cancel every unfinished delivery. Nothing changes until you confirm the plan."
        problem={range.problem ?? problem}
        onReview={() => setReviewing(true)}
        onClose={onClose}
      >
        {field}
        {range.fields("Events from")}
      </OptionsDialog>
    );
  }
  const request = { subscription: name, filter, since: range.since, until: range.until };
  const isActive = state === SubscriptionState.ACTIVE;
  async function plan() {
    const counted = await cancelDeliveries(request);
    return { counted, running: await findRunningRecovery(api, name) };
  }
  async function run({ counted, running }: Awaited<ReturnType<typeof plan>>): Promise<void> {
    await prepareCancellation(api, name, { pauses: pauses && isActive, running });
    await cancelDeliveries(request, counted);
    setListParams({ tab: "recoveries" });
  }
  return (
    <ConfirmDialog
      title={title}
      description="A worker cancels these deliveries. Events that arrive after this plan was made are sent as usual. You can undo the cancellation."
      plan={plan}
      blocked={({ counted, running }) => {
        if (running) return stops ? undefined : "Stop the running recovery, or wait for it.";
        return isEmpty(counted) ? "There is nothing to cancel." : undefined;
      }}
      phrase="cancel"
      action="Cancel deliveries"
      dismiss="Keep them"
      run={run}
      onClose={onClose}
    >
      {({ counted, running }) => (
        <>
          <TenantNotice name={name}>Its endpoint will miss these events.</TenantNotice>
          <PlanSummary plan={counted} />
          {isActive && (running || !isEmpty(counted)) && (
            <Notice tone="neutral">
              <p>{WHY_PAUSE}</p>
              <Checkbox label="Pause it first, until I resume it" checked={pauses} onChange={setPauses} />
            </Notice>
          )}
          {running && (
            <Notice tone="warning">
              <p>
                A recovery ({actionOf(running)}) is running, and only one recovery can run at a time.{" "}
                {warnOfStopping(running)}
              </p>
              <Checkbox label="Stop it first" checked={stops} onChange={setStops} />
            </Notice>
          )}
        </>
      )}
    </ConfirmDialog>
  );
}
