import { useQuery } from "@connectrpc/connect-query";
import { History } from "lucide-react";
import { useState } from "react";

import { DeliveryService, type Recovery, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription, SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";
import { countOf, STOPPING_LEAVES_GAP, STOPPING_SENDS } from "#frontend/deliveries/backlog.ts";
import { api, LIVE } from "../admin/clients.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Count, labelOf, Text } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Badge, EmptyState, Notice, type Tone } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { QueueWaitNotice, SendNowButton } from "./queue-wait.tsx";
import { RecoveryPlan } from "./recover-dialog.tsx";
import { actionOf, isUndoable, Range, RecoverySummary, undoOf } from "./recovery.tsx";

const TONES: Partial<Record<RecoveryState, Tone>> = {
  [RecoveryState.RUNNING]: "info",
  [RecoveryState.COMPLETED]: "success",
};

const COLUMNS: readonly Column<Recovery>[] = [
  { header: "Started", width: 184, cell: ({ startTime }) => <Time value={startTime} /> },
  {
    header: "State",
    width: 110,
    cell: ({ state }) => (
      <Badge tone={TONES[state] ?? "neutral"}>
        {state === RecoveryState.CANCELLED ? "Stopped" : labelOf(RecoveryState, state)}
      </Badge>
    ),
  },
  { header: "Action", width: 116, cell: actionOf },
  {
    header: "Covers",
    wraps: true,
    cell: (recovery) => (
      <>
        <Range {...recovery} />
        {recovery.filter && <div className="mono">{recovery.filter}</div>}
      </>
    ),
  },
  { header: "Started by", width: 120, cell: ({ startedBy }) => <Text>{startedBy}</Text> },
  {
    header: "Deliveries",
    width: 100,
    align: "right",
    cell: (recovery) => <Count value={countOf(recovery)} />,
  },
  {
    header: "Undo",
    hideHeader: true,
    width: 96,
    align: "right",
    cell: (recovery) => <UndoButton recovery={recovery} />,
  },
];

interface RecoveriesProps {
  readonly parent: string;
  /** Undefined until it has loaded. */
  readonly subscription: Subscription | undefined;
}

/** The recoveries and cancellations of a subscription, newest first. */
export function Recoveries({ parent, subscription }: RecoveriesProps) {
  const pageToken = usePageToken();
  const query = useQuery(DeliveryService.method.listRecoveries, { parent, pageToken }, LIVE);
  const [cancelling, setCancelling] = useState<string>();
  const latest = pageToken === "" ? query.data?.recoveries[0] : undefined;
  const running = latest?.state === RecoveryState.RUNNING && latest;
  const isCancellation = latest?.mode === RecoveryMode.CANCEL;
  const noun = isCancellation ? "cancellation" : latest?.catchUp ? "catch-up" : "recovery";
  return (
    <>
      {latest && isUndoable(latest) && <Cancelled recovery={latest} state={subscription?.state} />}
      {latest && !isCancellation && (
        <QueueWaitNotice subscription={subscription} action={<SendNowButton name={parent} />} />
      )}
      {running && (
        <Notice
          tone={running.error === "" ? "info" : "warning"}
          action={
            <Button size="small" scope="subscriptions.write" onClick={() => setCancelling(running.name)}>
              Stop {noun}…
            </Button>
          }
        >
          A {noun} is running. {running.waitingFor}
          {running.error && `Its last step failed and is being retried: ${running.error}`}
        </Notice>
      )}
      <Panel flush query={query}>
        {({ recoveries, nextPageToken }) => (
          <>
            <Table
              label="Recoveries"
              columns={COLUMNS}
              rows={recoveries}
              rowKey={({ name }) => name}
              empty={
                <EmptyState icon={History} title="No recoveries yet">
                  A recovery retries the failed deliveries of a time range, backfills missing deliveries, or
                  sends everything again.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {cancelling !== undefined && (
        <ConfirmDialog
          title={`Stop this ${noun}`}
          description={`It cannot be resumed. Deliveries that it has already queued or cancelled stay queued or cancelled. ${isCancellation ? STOPPING_SENDS : ""}`}
          plan={() => api.deliveries.getRecovery({ name: cancelling })}
          phrase="stop"
          action={`Stop ${noun}`}
          run={() => api.deliveries.cancelRecovery({ name: cancelling })}
          onClose={() => setCancelling(undefined)}
        >
          {({ recovery }) =>
            recovery && (
              <>
                <RecoverySummary recovery={recovery} />
                {recovery.catchUp && <Notice tone="warning">{STOPPING_LEAVES_GAP}</Notice>}
              </>
            )
          }
        </ConfirmDialog>
      )}
    </>
  );
}

function Cancelled({
  recovery,
  state,
}: {
  readonly recovery: Recovery;
  readonly state: SubscriptionState | undefined;
}) {
  return (
    <Notice tone="neutral">
      Cancelled {plural(countOf(recovery), "delivery", "deliveries")}{" "}
      <Time value={recovery.endTime} relative />.{" "}
      {state === SubscriptionState.PAUSED && "The subscription is still paused. Resume it to send the rest."}
    </Notice>
  );
}

function UndoButton({ recovery }: { readonly recovery: Recovery }) {
  const [isOpen, setOpen] = useState(false);
  if (!isUndoable(recovery)) return null;
  return (
    <>
      <Button size="small" scope="subscriptions.write" onClick={() => setOpen(true)}>
        Undo…
      </Button>
      {isOpen && <RecoveryPlan request={undoOf(recovery)} onClose={() => setOpen(false)} />}
    </>
  );
}
