import { useQuery } from "@connectrpc/connect-query";
import { Ban, Pause, Play, Repeat } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";

import { DeadLetterAdminService, type Redrive, RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api, LIVE } from "../admin/clients.ts";
import { DetailPage, Pager, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { Count, idOf, labelOf, Text } from "../admin/values.tsx";
import { formatCount, plural } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Badge, EmptyState, Notice, Progress, type Tone } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { RedriveSummary, scopeOf, skippedOf } from "./redrive-counts.tsx";

const { getRedrive, listRedrives } = DeadLetterAdminService.method;

const TONES: Partial<Record<RedriveState, Tone>> = {
  [RedriveState.RUNNING]: "info",
  [RedriveState.PAUSED]: "warning",
  [RedriveState.COMPLETED]: "success",
};

const COLUMNS: readonly Column<Redrive>[] = [
  { header: "Started", width: 184, cell: ({ startTime }) => <Time value={startTime} /> },
  { header: "State", width: 110, cell: (redrive) => <StateBadge redrive={redrive} /> },
  { header: "Covers", cell: (redrive) => <Text>{scopeOf(redrive)}</Text> },
  { header: "Started by", width: 160, cell: ({ startedBy }) => <Text>{startedBy}</Text> },
  {
    header: "Replayed",
    width: 100,
    align: "right",
    cell: ({ counts }) => <Count value={counts?.replayed} />,
  },
  {
    header: "Skipped",
    width: 100,
    align: "right",
    cell: ({ counts }) => <Count value={skippedOf(counts)} tone="warning" />,
  },
];

/** All redrives, newest first. */
export function RedriveList() {
  const query = useQuery(listRedrives, { pageToken: usePageToken() }, LIVE);
  const hrefWith = useHrefWith();
  return (
    <Panel flush query={query}>
      {({ redrives, nextPageToken }) => (
        <>
          <Table
            label="Redrives"
            columns={COLUMNS}
            rows={redrives}
            rowKey={({ name }) => name}
            rowHref={({ name }) => hrefWith({ name })}
            empty={
              <EmptyState icon={Repeat} title="No redrives yet">
                A redrive replays many dead letters in the background, at a limited rate.
              </EmptyState>
            }
          />
          <Pager next={nextPageToken} />
        </>
      )}
    </Panel>
  );
}

/** The redrive that is running or paused, if any. There is at most one, and it is the newest. */
export function useOpenRedrive(): Redrive | undefined {
  return useQuery(listRedrives, { pageSize: 1 }, LIVE).data?.redrives.find(isOpen);
}

/** Points to a redrive that is running or paused. */
export function OpenRedriveNotice({ redrive }: { readonly redrive: Redrive }) {
  return (
    <Notice tone={redrive.error === "" ? "info" : "warning"}>
      A redrive by {redrive.startedBy} is {redrive.state === RedriveState.PAUSED ? "paused" : "running"}, with{" "}
      {plural(redrive.counts?.replayed ?? 0, "dead letter")} replayed so far.{" "}
      {redrive.error || redrive.waitingFor}{" "}
      <Link href={href("/dead-letters", { name: redrive.name })}>View the redrive</Link>
    </Notice>
  );
}

/** One redrive with its progress and controls. */
export function RedriveDetail({ name }: { readonly name: string }) {
  const query = useQuery(getRedrive, { name }, { refetchInterval: 1000 });
  const [isCancelling, setCancelling] = useState(false);
  const current = query.data?.redrive;
  return (
    <DetailPage
      title={`Redrive ${idOf(name).slice(0, 8)}`}
      parent={{ label: "Redrives", href: href("/dead-letters", { tab: "redrives" }) }}
      status={current && <StateBadge redrive={current} />}
      actions={
        current &&
        isOpen(current) && (
          <>
            {current.state === RedriveState.PAUSED ? (
              <ActionButton
                variant="primary"
                icon={Play}
                scope="admin.write"
                run={() => api.deadLetters.resumeRedrive({ name })}
                done="Redrive resumed."
              >
                Resume
              </ActionButton>
            ) : (
              <ActionButton
                icon={Pause}
                scope="admin.write"
                run={() => api.deadLetters.pauseRedrive({ name })}
                done="The redrive pauses after its current chunk."
              >
                Pause
              </ActionButton>
            )}
            <Button icon={Ban} scope="admin.write" onClick={() => setCancelling(true)}>
              Cancel redrive…
            </Button>
          </>
        )
      }
    >
      {current?.waitingFor && <Notice>{current.waitingFor}</Notice>}
      {current?.error && <Notice tone="warning">The last chunk failed: {current.error}</Notice>}
      <div className="admin-split" data-equal-height>
        <Panel title="Progress" query={query}>
          {({ redrive }) =>
            redrive && (
              <>
                <PlannedProgress redrive={redrive} />
                <RedriveSummary redrive={redrive} />
              </>
            )
          }
        </Panel>
        {current && (
          <Panel title="History">
            <Details
              items={[
                ["Name", <code>{name}</code>],
                ["Started by", current.startedBy],
                ["Started", <Time value={current.startTime} />],
                ["Last update", <Time value={current.updateTime} />],
                ["Ended", current.endTime && <Time value={current.endTime} />],
                ["Worker", current.worker === "" ? "None" : <code>{current.worker}</code>],
              ]}
            />
          </Panel>
        )}
      </div>
      {isCancelling && (
        <ConfirmDialog
          title="Cancel this redrive"
          description="It stops after its current chunk and cannot be resumed. Replays are not undone."
          plan={() => api.deadLetters.getRedrive({ name })}
          phrase="cancel"
          action="Cancel redrive"
          run={() => api.deadLetters.cancelRedrive({ name })}
          onClose={() => setCancelling(false)}
        >
          {({ redrive }) => redrive && <RedriveSummary redrive={redrive} />}
        </ConfirmDialog>
      )}
    </DetailPage>
  );
}

function PlannedProgress({ redrive: { counts, state, planned } }: { readonly redrive: Redrive }) {
  if (!planned) return null;
  const done = Number((counts?.replayed ?? 0n) + skippedOf(counts));
  return (
    <>
      <Progress label="Redrive progress" value={done / Number(planned)} tone={TONES[state] ?? "neutral"} />
      <span className="muted">
        {formatCount(done)} of {formatCount(planned)} planned
      </span>
    </>
  );
}

function StateBadge({ redrive }: { readonly redrive: Redrive }) {
  if (redrive.state === RedriveState.RUNNING && redrive.error !== "")
    return <Badge tone="warning">Retrying</Badge>;
  return <Badge tone={TONES[redrive.state] ?? "neutral"}>{labelOf(RedriveState, redrive.state)}</Badge>;
}

function isOpen({ state }: Redrive): boolean {
  return state === RedriveState.RUNNING || state === RedriveState.PAUSED;
}
