import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@tanstack/react-query";
import { History } from "lucide-react";
import { useId, useState } from "react";

import { RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../../admin/clients.ts";
import { Choices, fromTimeInput, OptionsDialog, TimeField, toTimeInput } from "../../admin/plan.tsx";
import { plural } from "../../lib/format.ts";
import { queuedBy } from "../../subscriptions/recoveries.tsx";
import { Button } from "../../ui/button.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { FormDialog } from "../../ui/form-dialog.tsx";
import { Loaded } from "../../ui/panel.tsx";
import { Time } from "../../ui/time.tsx";
import { toast } from "../../ui/toast.tsx";
import { useLatestRecovery } from "../queries.ts";

const TITLE = "Send what the endpoint missed";
const HOUR_MS = 3_600_000;
const PRESETS = {
  "1 hour ago": HOUR_MS,
  "24 hours ago": 24 * HOUR_MS,
  "7 days ago": 168 * HOUR_MS,
  "30 days ago": 720 * HOUR_MS,
};

const MODES = [
  { value: "FAILED", label: "Failed deliveries", hint: "Those that we gave up on, or that wait for a retry" },
  {
    value: "MISSING",
    label: "Events never sent",
    hint: "From before you added the endpoint, or chose their type",
  },
] as const;

type Mode = (typeof MODES)[number]["value"];

/** Sends an endpoint its failed deliveries, or the events that it has no delivery for, after showing how many there are. */
export function ResendButton({ endpoint }: { readonly endpoint: Subscription | undefined }) {
  const [isOpen, setOpen] = useState(false);
  const isRunning = useLatestRecovery(endpoint?.name)?.state === RecoveryState.RUNNING;
  const busyReason = isRunning ? "Wait until the missed events are queued, or stop that." : undefined;
  return (
    <>
      <Button
        icon={History}
        disabledReason={endpoint ? busyReason : "Choose an endpoint first."}
        onClick={() => setOpen(true)}
      >
        Send missed…
      </Button>
      {isOpen && endpoint && <ResendDialog endpoint={endpoint} onClose={() => setOpen(false)} />}
    </>
  );
}

interface DialogProps {
  readonly endpoint: Subscription;
  readonly onClose: () => void;
}

function ResendDialog({ endpoint, onClose }: DialogProps) {
  const [mode, setMode] = useState<Mode>("FAILED");
  const [text, setText] = useState(() => toTimeInput(Date.now() - 24 * HOUR_MS));
  // Counting uses up the tenant's request limit, so it does not follow the typing.
  const [isReviewing, setReviewing] = useState(false);
  const since = fromTimeInput(text);
  if (isReviewing && since !== undefined)
    return (
      <PlanDialog
        endpoint={endpoint}
        mode={mode}
        since={since}
        onBack={() => setReviewing(false)}
        onClose={onClose}
      />
    );
  return (
    <OptionsDialog
      title={TITLE}
      description="Nothing is sent until you confirm the plan."
      problem={since === undefined ? "Enter a date and time." : undefined}
      onReview={() => setReviewing(true)}
      onClose={onClose}
    >
      <Choices label="What to send" options={MODES} value={mode} onChange={setMode} />
      <TimeField
        label={mode === "FAILED" ? "Failed since" : "Events since"}
        value={text}
        onChange={setText}
      />
      <div className="row wrap">
        {Object.entries(PRESETS).map(([label, ms]) => (
          <Button key={label} size="small" onClick={() => setText(toTimeInput(Date.now() - ms))}>
            {label}
          </Button>
        ))}
      </div>
      {endpoint.state !== SubscriptionState.ACTIVE && (
        <Notice tone="neutral">
          The events since the endpoint stopped are already queued. To send those, resume it.
        </Notice>
      )}
    </OptionsDialog>
  );
}

interface PlanDialogProps extends DialogProps {
  readonly mode: Mode;
  readonly since: Timestamp;
  readonly onBack: () => void;
}

function PlanDialog({ endpoint: { name, state, health }, mode, since, onBack, onClose }: PlanDialogProps) {
  const recover = (dryRun: boolean) =>
    api.deliveries.startRecovery({
      subscription: name,
      mode: RecoveryMode[mode],
      ...(mode === "FAILED" ? { failedSince: since } : { since }),
      dryRun,
    });
  const plan = useQuery({
    queryKey: ["plan", useId()],
    queryFn: () => recover(true),
    staleTime: "static",
    gcTime: 0,
  });
  const count = queuedBy(plan.data?.recovery);
  const hasWork = count > 0n || plan.data?.truncated === true;
  const isActive = state === SubscriptionState.ACTIVE;
  const waiting = isActive && mode === "FAILED" ? (health?.backlog ?? 0n) : 0n;
  async function send(): Promise<void> {
    // Resuming an active endpoint makes its retries due, and ends the pause that repeated failures cause.
    if (isActive && mode === "FAILED") await api.subscriptions.resumeSubscription({ name });
    if (hasWork) await recover(false);
    else toast("Sending the waiting deliveries now.");
  }
  const [verb, counted, none] =
    mode === "FAILED"
      ? [
          "resend",
          plural(count, "failed delivery", "failed deliveries"),
          "We have not given up on any delivery since then.",
        ]
      : ["send", plural(count, "event"), "Every matching event since then already has a delivery."];
  return (
    <FormDialog
      title={TITLE}
      description="An event keeps its webhook-id, so your endpoint can skip those that it already has."
      action="Send"
      values={[]}
      disabled={plan.data === undefined || (!hasWork && waiting === 0n)}
      run={send}
      onSuccess={onClose}
      onBack={onBack}
      onClose={onClose}
    >
      <p>
        {mode === "FAILED" ? "Deliveries that failed" : "Events never sent"} since <Time value={since} />
      </p>
      <div className="stack" role="status">
        <Loaded query={plan}>
          {({ recovery, truncated }) => (
            <>
              <Notice tone="neutral">
                {hasWork ? `We will ${verb} ${truncated ? "at least " : ""}${counted}. ` : `${none} `}
                {truncated && "We stopped counting early, so there may be many more. "}
                {waiting > 0n &&
                  `${plural(waiting, "waiting delivery", "waiting deliveries")} will be sent now.`}
                {hasWork && !isActive && "Nothing is sent until you resume the endpoint."}
              </Notice>
              {Boolean(recovery?.counts?.mayRepeat) && (
                <Notice tone="warning">
                  The endpoint may already have {plural(recovery?.counts?.mayRepeat ?? 0, "event")} of these,
                  because we no longer have the deliveries of that time on record.
                </Notice>
              )}
            </>
          )}
        </Loaded>
      </div>
    </FormDialog>
  );
}
