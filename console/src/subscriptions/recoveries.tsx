import { useQuery } from "@connectrpc/connect-query";
import { History } from "lucide-react";
import { useState } from "react";

import { DeliveryService, type Recovery, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { api, LIVE } from "../admin/clients.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Count, labelOf, Text } from "../admin/values.tsx";
import { formatCount } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Badge, EmptyState, Notice, type Tone } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

const TONES: Partial<Record<RecoveryState, Tone>> = {
  [RecoveryState.RUNNING]: "info",
  [RecoveryState.COMPLETED]: "success",
};

const COLUMNS: readonly Column<Recovery>[] = [
  { header: "Started", width: 184, cell: ({ startTime }) => <Time value={startTime} /> },
  {
    header: "State",
    width: 110,
    cell: ({ state }) => <Badge tone={TONES[state] ?? "neutral"}>{labelOf(RecoveryState, state)}</Badge>,
  },
  { header: "Recovers", width: 140, cell: modeOf },
  { header: "Range", cell: (recovery) => <Range recovery={recovery} /> },
  { header: "Started by", width: 120, cell: ({ startedBy }) => <Text>{startedBy}</Text> },
  { header: "Queued", width: 90, align: "right", cell: (recovery) => <Count value={queuedBy(recovery)} /> },
];

/** How many deliveries a recovery has queued or, for a dry run, would queue. */
export function queuedBy(recovery: Recovery | undefined): bigint {
  const { retried = 0n, created = 0n, mayRepeat = 0n } = recovery?.counts ?? {};
  return retried + created + mayRepeat;
}

/** What a recovery covers. */
export function RecoverySummary({ recovery }: { readonly recovery: Recovery }) {
  return (
    <Details
      items={[
        ["Recovers", modeOf(recovery)],
        ["Range", <Range recovery={recovery} />],
        [
          recovery.dryRun ? "Deliveries to queue" : "Queued so far",
          <strong>{formatCount(queuedBy(recovery))}</strong>,
        ],
      ]}
    />
  );
}

/** The recoveries of a subscription, newest first. */
export function Recoveries({ parent }: { readonly parent: string }) {
  const query = useQuery(DeliveryService.method.listRecoveries, { parent, pageToken: usePageToken() }, LIVE);
  const [cancelling, setCancelling] = useState<string>();
  const running = query.data?.recoveries.find(({ state }) => state === RecoveryState.RUNNING);
  return (
    <>
      {running && (
        <Notice
          tone={running.error === "" ? "info" : "warning"}
          action={
            <Button size="small" scope="subscriptions.write" onClick={() => setCancelling(running.name)}>
              Cancel recovery…
            </Button>
          }
        >
          A recovery is running. {running.waitingFor}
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
                  A recovery retries the failed deliveries of a time range, backfills missing ones, or sends
                  everything again.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {cancelling !== undefined && (
        <ConfirmDialog
          title="Cancel this recovery"
          description="It cannot be resumed. Deliveries that it has already queued stay queued."
          plan={() => api.deliveries.getRecovery({ name: cancelling })}
          phrase="cancel"
          action="Cancel recovery"
          run={() => api.deliveries.cancelRecovery({ name: cancelling })}
          onClose={() => setCancelling(undefined)}
        >
          {({ recovery }) => recovery && <RecoverySummary recovery={recovery} />}
        </ConfirmDialog>
      )}
    </>
  );
}

function modeOf({ mode }: Recovery): string {
  return `${labelOf(RecoveryMode, mode)} deliveries`;
}

function Range({ recovery: { since, failedSince, until } }: { readonly recovery: Recovery }) {
  return (
    <>
      {failedSince ? "Failures" : "Events"} from <Time value={failedSince ?? since} />{" "}
      {until && (
        <>
          to <Time value={until} />
        </>
      )}
    </>
  );
}
