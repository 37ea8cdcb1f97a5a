import { History } from "lucide-react";
import { useState } from "react";

import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { type Recovery } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { countOf } from "#frontend/deliveries/backlog.ts";
import { api } from "../../admin/clients.ts";
import { Choices, OptionsDialog } from "../../admin/plan.tsx";
import { plural } from "../../lib/format.ts";
import { destinationOf } from "../../subscriptions/destinations/kinds.ts";
import { describeQueueWait } from "../../subscriptions/queue-wait.tsx";
import {
  AllowRepeats,
  needsRepeats,
  PlanWarnings,
  recover,
  startingAt,
  undoOf,
} from "../../subscriptions/recovery.tsx";
import { Button } from "../../ui/button.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { FormDialog } from "../../ui/forms/form-dialog.tsx";
import { Loaded } from "../../ui/panel.tsx";
import { toast } from "../../ui/toast.tsx";
import { useReadOnce } from "../../ui/use-read-once.ts";
import { type Scope, ScopeSummary, useBusyReason, useScope } from "./backlog.tsx";

const TITLE = "Send what the endpoint missed";
const PRESETS = {
  "1 hour ago": HOUR_MS,
  "24 hours ago": DAY_MS,
  "7 days ago": 168 * HOUR_MS,
  "30 days ago": 720 * HOUR_MS,
};

const MODES = [
  {
    value: "FAILED",
    label: "Failed deliveries",
    hint: "Deliveries that we gave up on, or that wait for a retry",
  },
  {
    value: "MISSING",
    label: "Events never sent",
    hint: "From before you added the endpoint, or chose their type",
  },
  {
    value: "UNDO_CANCEL",
    label: "Discarded deliveries",
    hint: "Deliveries that show as cancelled",
  },
] as const;

type Mode = (typeof MODES)[number]["value"];

/** For each mode: the start of its range, what it sends, and what to say if there is none. */
const WORDS = {
  FAILED: {
    since: "Failed since",
    sends: (count: bigint) => plural(count, "failed delivery", "failed deliveries"),
    none: "We have not given up on any delivery since then.",
  },
  MISSING: {
    since: "Events since",
    sends: (count: bigint) => plural(count, "event"),
    none: "Every matching event since then already has a delivery.",
  },
  UNDO_CANCEL: {
    since: "Discarded since",
    sends: (count: bigint) => plural(count, "discarded delivery", "discarded deliveries"),
    none: "No matching delivery was discarded since then.",
  },
};

/** Sends an endpoint its failed or discarded deliveries, or the events that it has no delivery for, after showing how many there are. */
export function ResendButton({ endpoint }: { readonly endpoint: Subscription | undefined }) {
  const [isOpen, setOpen] = useState(false);
  const busyReason = useBusyReason(endpoint);
  return (
    <>
      <Button icon={History} disabledReason={busyReason} onClick={() => setOpen(true)}>
        Send missed…
      </Button>
      {isOpen && endpoint && <ResendDialog endpoint={endpoint} onClose={() => setOpen(false)} />}
    </>
  );
}

/** Sends an endpoint all its failed deliveries, after showing how many there are. */
export function SendFailedButton({ endpoint }: { readonly endpoint: Subscription }) {
  const [isOpen, setOpen] = useState(false);
  const busyReason = useBusyReason(endpoint);
  const scope = { ...useScope(), since: endpoint.createTime };
  return (
    <>
      <Button size="small" icon={History} disabledReason={busyReason} onClick={() => setOpen(true)}>
        Send failed…
      </Button>
      {isOpen && (
        <PlanDialog endpoint={endpoint} mode="FAILED" scope={scope} onClose={() => setOpen(false)} />
      )}
    </>
  );
}

/** Sends an endpoint the deliveries that one cancellation has discarded, after showing how many there are. */
export function UndoButton({
  endpoint,
  discard,
}: {
  readonly endpoint: Subscription;
  readonly discard: Recovery;
}) {
  const [isOpen, setOpen] = useState(false);
  const scope = { ...useScope(), since: discard.startTime };
  return (
    <>
      <Button size="small" onClick={() => setOpen(true)}>
        Undo…
      </Button>
      {isOpen && (
        <PlanDialog
          endpoint={endpoint}
          mode="UNDO_CANCEL"
          scope={scope}
          discard={discard}
          onClose={() => setOpen(false)}
        />
      )}
    </>
  );
}

interface DialogProps {
  readonly endpoint: Subscription;
  readonly onClose: () => void;
}

function ResendDialog({ endpoint, onClose }: DialogProps) {
  const [mode, setMode] = useState<Mode>("FAILED");
  const scope = useScope(DAY_MS);
  // Counting uses up the tenant's request limit, so it does not follow the typing.
  const [isReviewing, setReviewing] = useState(false);
  if (isReviewing)
    return (
      <PlanDialog
        endpoint={endpoint}
        mode={mode}
        scope={scope}
        onBack={() => setReviewing(false)}
        onClose={onClose}
      />
    );
  return (
    <OptionsDialog
      title={TITLE}
      description="Nothing is sent until you confirm the plan."
      problem={scope.problem}
      onReview={() => setReviewing(true)}
      onClose={onClose}
    >
      <Choices label="What to send" options={MODES} value={mode} onChange={setMode} />
      {scope.fields(WORDS[mode].since)}
      <div className="row wrap">
        {Object.entries(PRESETS).map(([label, ms]) => (
          <Button key={label} size="small" onClick={() => scope.startAgo(ms)}>
            {label}
          </Button>
        ))}
      </div>
      {scope.types}
      {endpoint.state !== SubscriptionState.ACTIVE && (
        <Notice tone="neutral">
          The events since the endpoint stopped are already queued. To send these events, resume the endpoint.
        </Notice>
      )}
    </OptionsDialog>
  );
}

interface PlanDialogProps extends DialogProps {
  readonly mode: Mode;
  readonly scope: Scope;
  /** The one cancellation to undo, instead of all in the scope. */
  readonly discard?: Recovery;
  readonly onBack?: () => void;
}

function PlanDialog({ endpoint, mode, scope, discard, onBack, onClose }: PlanDialogProps) {
  const { name, state, health } = endpoint;
  const { missingCredentials, isPush } = destinationOf(endpoint);
  const { since, until, filter } = scope;
  const isNarrowed = filter !== "" || until !== undefined;
  const includeWaiting = mode === "FAILED" && isNarrowed && until === undefined;
  const request = discard
    ? undoOf(discard)
    : { subscription: name, ...startingAt(mode, since), until, filter, includeWaiting };
  const plan = useReadOnce(() => recover(request));
  const [allowRepeats, setAllowRepeats] = useState(false);
  const count = countOf(plan.data?.recovery);
  const hasWork = count > 0n || plan.data?.truncated === true;
  const isActive = state === SubscriptionState.ACTIVE;
  const sendsWaiting = isActive && missingCredentials === "" && mode === "FAILED" && !isNarrowed;
  const waiting = sendsWaiting ? (health?.backlog ?? 0n) : 0n;
  async function send(): Promise<void> {
    // Resuming an active endpoint makes its retries due, and ends the pause that repeated failures cause.
    if (sendsWaiting) await api.subscriptions.resumeSubscription({ name });
    if (hasWork) await recover({ ...request, allowRepeats }, plan.data);
    else toast(isPush ? "Sending the waiting deliveries now." : "The waiting deliveries can be pulled now.");
  }
  const { sends, none } = WORDS[mode];
  const verb = mode === "FAILED" ? "resend" : "send";
  function findProblem(): string | undefined {
    if (plan.data === undefined) return "The events have not been counted yet.";
    if (!hasWork && waiting === 0n)
      return missingCredentials === "" ? "There is nothing to send." : describeQueueWait(endpoint);
    return needsRepeats(plan.data) && !allowRepeats
      ? "Accept the repeats, or choose a later start."
      : undefined;
  }
  return (
    <FormDialog
      title={TITLE}
      description="An event keeps its webhook-id, so your endpoint can skip the events that it already has."
      action="Send"
      values={[]}
      problem={findProblem()}
      run={send}
      onSuccess={onClose}
      onBack={onBack}
      onClose={onClose}
    >
      <ScopeSummary scope={scope} sinceLabel={discard ? "Discarded at" : WORDS[mode].since} />
      {missingCredentials !== "" && <Notice tone="warning">{describeQueueWait(endpoint)}</Notice>}
      <div className="stack" role="status">
        <Loaded query={plan}>
          {({ recovery, truncated, planToken }) => (
            <>
              <Notice tone="neutral">
                {hasWork
                  ? `We will ${verb} ${truncated ? "at least " : ""}${sends(count)}. `
                  : `${isNarrowed ? "Nothing matches your choices." : none} `}
                {hasWork && includeWaiting && "That includes deliveries that wait for a retry. "}
                {truncated && "We stopped counting early, so there may be many more. "}
                {waiting > 0n &&
                  `${plural(waiting, "waiting delivery", "waiting deliveries")} will be sent now.`}
                {isActive &&
                  mode === "FAILED" &&
                  until !== undefined &&
                  "To send the deliveries that wait for a retry too, leave Until empty."}
                {hasWork && !isActive && "Nothing is sent until you resume the endpoint."}
              </Notice>
              <PlanWarnings recovery={recovery} />
              {Boolean(recovery?.counts?.mayRepeat) && (
                <Notice tone="warning">
                  The endpoint may already have {plural(recovery?.counts?.mayRepeat ?? 0, "event")} of these,
                  because we no longer have the deliveries of that time on record.
                </Notice>
              )}
              <AllowRepeats
                plan={{ recovery, truncated, planToken }}
                checked={allowRepeats}
                onChange={setAllowRepeats}
              />
            </>
          )}
        </Loaded>
      </div>
    </FormDialog>
  );
}
