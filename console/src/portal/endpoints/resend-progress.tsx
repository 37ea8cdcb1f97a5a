import { useEffect } from "react";

import { type Recovery, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { countOf } from "#frontend/deliveries/backlog.ts";
import { ActionButton } from "../../admin/action-button.tsx";
import { api } from "../../admin/clients.ts";
import { queryClient } from "../../api/client.ts";
import { formatCount, plural, toMs } from "../../lib/format.ts";
import { isUndoable } from "../../subscriptions/recovery.tsx";
import { formatBacklog } from "../../subscriptions/status.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { Time } from "../../ui/time.tsx";
import { IfWritable } from "../account.tsx";
import { useLatestRecovery } from "../queries.ts";
import { EndpointHold } from "./backlog.tsx";
import { UndoButton } from "./resend.tsx";

const SHOWN_AFTER_END_MS = 15 * 60_000;

/** How far sending an endpoint what it missed, or discarding, has come, while that runs and for a while afterwards. */
export function ResendProgress({ endpoint }: { readonly endpoint: Subscription }) {
  const latest = useLatestRecovery(endpoint.name);
  if (latest?.recovery === undefined) return null;
  const { recovery, readAt } = latest;
  if (recovery.endTime && readAt - toMs(recovery.endTime) > SHOWN_AFTER_END_MS) return null;
  return (
    <div className="stack" role="status">
      {recovery.state === RecoveryState.RUNNING ? (
        <Running recovery={recovery} />
      ) : (
        <Ended recovery={recovery} endpoint={endpoint} />
      )}
      {recovery.mode !== RecoveryMode.CANCEL && <EndpointHold endpoint={endpoint} />}
    </div>
  );
}

function Running({ recovery }: { readonly recovery: Recovery }) {
  const { name, error, waitingFor } = recovery;
  const count = countOf(recovery);
  const [finding, working, kept] =
    recovery.mode === RecoveryMode.CANCEL
      ? ["Finding the deliveries to discard.", "Discarding deliveries", "discarded stay discarded"]
      : [
          "Finding what the endpoint missed.",
          "Queuing what the endpoint missed",
          "queued will still be sent",
        ];
  const stop = (
    <IfWritable>
      <ActionButton
        size="small"
        run={() => api.deliveries.cancelRecovery({ name })}
        warning={`The deliveries that are already ${kept}.`}
        done="Stopped."
      >
        Stop
      </ActionButton>
    </IfWritable>
  );
  return (
    <Notice tone={error === "" ? "info" : "warning"} action={stop}>
      <strong>{count === 0n ? finding : `${working}: ${formatCount(count)} so far.`}</strong>{" "}
      {error || waitingFor || "You can leave this page."}
    </Notice>
  );
}

function Ended({ recovery, endpoint }: { readonly recovery: Recovery; readonly endpoint: Subscription }) {
  // The backlog and the list were read before the end, and would contradict this notice.
  useEffect(() => void queryClient.invalidateQueries(), [recovery.name]);
  const count = countOf(recovery);
  const isDiscard = recovery.mode === RecoveryMode.CANCEL;
  const [done, stopped, counted] = isDiscard
    ? ["Discarded", "Stopped after discarding", plural(count, "delivery", "deliveries")]
    : ["Queued", "Stopped after queuing", plural(count, "missed event")];
  const next = endpoint.state === SubscriptionState.ACTIVE ? "" : " Resume the endpoint to send them.";
  const undo = isUndoable(recovery) && (
    <IfWritable>
      <UndoButton endpoint={endpoint} discard={recovery} />
    </IfWritable>
  );
  return (
    <Notice tone="neutral" action={undo}>
      <strong>
        {recovery.state === RecoveryState.CANCELLED ? stopped : done} {counted}{" "}
        <Time value={recovery.endTime} relative />.
      </strong>{" "}
      {endpoint.health?.backlog
        ? `Deliveries still waiting: ${formatBacklog(endpoint)}.${next}`
        : "No delivery is waiting."}
    </Notice>
  );
}
