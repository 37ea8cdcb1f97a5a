import { useQuery } from "@tanstack/react-query";
import { History } from "lucide-react";
import { useState } from "react";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../../admin/clients.ts";
import { fromTimeInput, TimeField, toTimeInput } from "../../admin/plan.tsx";
import { plural } from "../../lib/format.ts";
import { useDebounced } from "../../subscriptions/form/use-debounced.ts";
import { queuedBy } from "../../subscriptions/recoveries.tsx";
import { Button } from "../../ui/button.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { FormDialog } from "../../ui/form-dialog.tsx";
import { Loaded } from "../../ui/panel.tsx";
import { toast } from "../../ui/toast.tsx";

const HOUR_MS = 3_600_000;
const PRESETS = {
  "1 hour ago": HOUR_MS,
  "24 hours ago": 24 * HOUR_MS,
  "7 days ago": 168 * HOUR_MS,
  "30 days ago": 720 * HOUR_MS,
};

/** Resends everything that has failed since a time: deliveries that were given up, and those that wait for a retry. */
export function ResendButton({ endpoint }: { readonly endpoint: Subscription | undefined }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button
        icon={History}
        disabledReason={endpoint ? undefined : "Choose an endpoint first."}
        onClick={() => setOpen(true)}
      >
        Resend failed…
      </Button>
      {isOpen && endpoint && <ResendDialog endpoint={endpoint} onClose={() => setOpen(false)} />}
    </>
  );
}

function ResendDialog({
  endpoint,
  onClose,
}: {
  readonly endpoint: Subscription;
  readonly onClose: () => void;
}) {
  const { name, state, health } = endpoint;
  const [text, setText] = useState(() => toTimeInput(Date.now() - 24 * HOUR_MS));
  const debounced = useDebounced(text);
  const since = fromTimeInput(debounced);
  const recover = (dryRun: boolean) =>
    api.deliveries.startRecovery({
      subscription: name,
      mode: RecoveryMode.FAILED,
      failedSince: since,
      dryRun,
    });
  const plan = useQuery({
    queryKey: ["resend", name, debounced],
    queryFn: () => recover(true),
    enabled: since !== undefined,
    staleTime: "static",
    gcTime: 0,
  });
  const count = queuedBy(plan.data?.recovery);
  const hasFailed = count > 0n || plan.data?.truncated === true;
  const isActive = state === SubscriptionState.ACTIVE;
  const waiting = isActive ? (health?.backlog ?? 0n) : 0n;
  async function resend(): Promise<void> {
    // Resuming an active endpoint makes its retries due, and ends the pause that repeated failures cause.
    if (isActive) await api.subscriptions.resumeSubscription({ name });
    if (hasFailed) await recover(false);
    toast("The deliveries are queued.");
  }
  return (
    <FormDialog
      title="Resend everything that failed"
      description="Each request keeps its webhook-id, so your endpoint can skip those that it already has."
      action="Resend"
      disabled={debounced !== text || plan.data === undefined || (!hasFailed && waiting === 0n)}
      run={resend}
      onSuccess={onClose}
      onClose={onClose}
    >
      <TimeField label="Failed since" value={text} onChange={setText} />
      <div className="row wrap">
        {Object.entries(PRESETS).map(([label, ms]) => (
          <Button key={label} size="small" onClick={() => setText(toTimeInput(Date.now() - ms))}>
            {label}
          </Button>
        ))}
      </div>
      {since !== undefined && (
        <Loaded query={plan}>
          {({ truncated }) => (
            <Notice tone="neutral">
              {hasFailed
                ? `We will resend ${truncated ? "at least " : ""}${plural(count, "failed delivery", "failed deliveries")}. `
                : "We have not given up on any delivery since then. "}
              {waiting > 0n &&
                `${plural(waiting, "waiting delivery", "waiting deliveries")} will be sent now.`}
              {hasFailed && !isActive && "Nothing is sent until you resume the endpoint."}
            </Notice>
          )}
        </Loaded>
      )}
    </FormDialog>
  );
}
