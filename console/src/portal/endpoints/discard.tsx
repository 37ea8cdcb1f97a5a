import { Ban } from "lucide-react";
import { useState } from "react";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { countOf, isEmpty } from "#frontend/deliveries/backlog.ts";
import { OptionsDialog } from "../../admin/plan.tsx";
import { plural } from "../../lib/format.ts";
import { cancelDeliveries } from "../../subscriptions/recovery.tsx";
import { Button } from "../../ui/button.tsx";
import { ConfirmDialog } from "../../ui/forms/confirm-dialog.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { ScopeSummary, useBusyReason, useScope } from "./backlog.tsx";

const TITLE = "Discard waiting deliveries";
const SINCE = "Events since";
const NONE = "No waiting delivery matches your choices.";

/** Cancels an endpoint's waiting deliveries by type and time, after showing how many there are. */
export function DiscardButton({ endpoint }: { readonly endpoint: Subscription | undefined }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button icon={Ban} disabledReason={useBusyReason(endpoint)} onClick={() => setOpen(true)}>
        Discard waiting…
      </Button>
      {isOpen && endpoint && <DiscardDialog endpoint={endpoint} onClose={() => setOpen(false)} />}
    </>
  );
}

function DiscardDialog({
  endpoint,
  onClose,
}: {
  readonly endpoint: Subscription;
  readonly onClose: () => void;
}) {
  const scope = useScope();
  const [isReviewing, setReviewing] = useState(false);
  if (!isReviewing) {
    return (
      <OptionsDialog
        title={TITLE}
        description="Nothing is discarded until you confirm the plan."
        problem={scope.problem}
        onReview={() => setReviewing(true)}
        onClose={onClose}
      >
        {scope.fields(SINCE)}
        {scope.types}
      </OptionsDialog>
    );
  }
  const request = {
    subscription: endpoint.name,
    filter: scope.filter,
    since: scope.since,
    until: scope.until,
  };
  return (
    <ConfirmDialog
      title={TITLE}
      description="We stop trying to send them. To send them after all, use Send missed."
      plan={() => cancelDeliveries(request)}
      blocked={(plan) => (isEmpty(plan) ? NONE : undefined)}
      phrase="discard"
      action="Discard"
      run={(plan) => cancelDeliveries(request, plan)}
      onClose={onClose}
    >
      {(plan) => (
        <>
          <ScopeSummary scope={scope} sinceLabel={SINCE} />
          <Notice tone="neutral">
            {isEmpty(plan) ? (
              NONE
            ) : (
              <>
                We will discard {plan.truncated && "at least "}
                {plural(countOf(plan.recovery), "waiting delivery", "waiting deliveries")}.{" "}
                {plan.recovery?.hasUnstoredEvents &&
                  "We also discard matching events that we are still processing."}
              </>
            )}
          </Notice>
        </>
      )}
    </ConfirmDialog>
  );
}
