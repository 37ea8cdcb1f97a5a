import { useQuery } from "@connectrpc/connect-query";
import { ServerOff } from "lucide-react";

import {
  type Consumer,
  ConsumerAdminService,
  type ConsumerMember,
  type ConsumerRestart,
  ConsumerState,
  DesiredState,
  RestartStep,
} from "#gen/weir/admin/v1/consumer_pb.ts";
import { LIVE } from "../admin/clients.ts";
import { DetailPage } from "../admin/navigation.tsx";
import { Count, idOf, labelOf, Name, Text } from "../admin/values.tsx";
import { formatCount } from "../lib/format.ts";
import { Stat } from "../ui/details.tsx";
import { Badge, EmptyState, Notice, Progress } from "../ui/feedback.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { ConsumerActions } from "./actions.tsx";
import { SEEK_COLUMNS } from "./restart-dialog.tsx";
import { SkippedNotice } from "./skipped.tsx";
import { formatOldestAge, isBehind, StatusBadge, toneOf } from "./status.tsx";

const MEMBER_COLUMNS: readonly Column<ConsumerMember>[] = [
  { header: "Worker", cell: ({ worker }) => <Name className="mono">{worker}</Name> },
  {
    header: "State",
    width: 110,
    cell: ({ state, gone }) =>
      gone ? <Badge>Gone</Badge> : <Badge tone={toneOf(state)}>{labelOf(ConsumerState, state)}</Badge>,
  },
  { header: "Partitions", cell: ({ partitions }) => <Text>{partitions.join(", ")}</Text> },
  { header: "Records read", width: 130, align: "right", cell: ({ records }) => <Count value={records} /> },
  {
    header: "Started",
    width: 130,
    align: "right",
    cell: ({ startTime }) => <Time value={startTime} relative />,
  },
  {
    header: "Last heartbeat",
    width: 130,
    align: "right",
    cell: ({ heartbeatTime }) => <Time value={heartbeatTime} relative />,
  },
];

/** One consumer group: its lag, its workers and its controls. */
export function ConsumerDetail({ name }: { readonly name: string }) {
  const query = useQuery(ConsumerAdminService.method.getConsumer, { name }, LIVE);
  const current = query.data?.consumer;
  return (
    <DetailPage
      title={idOf(name)}
      parent={{ label: "Consumers", href: "/consumers" }}
      status={current && <StatusBadge consumer={current} />}
      actions={current && <ConsumerActions consumer={current} />}
    >
      <Loaded query={query}>
        {({ consumer }) =>
          consumer && (
            <>
              <Problems consumer={consumer} />
              <SkippedNotice consumer={consumer} />
              <Figures consumer={consumer} />
              <Panel flush title="Members">
                <Table
                  label="Members"
                  columns={MEMBER_COLUMNS}
                  rows={consumer.members}
                  rowKey={({ worker }) => worker}
                  empty={
                    <EmptyState icon={ServerOff} title="No workers">
                      Start a worker with the persist role to store events.
                    </EmptyState>
                  }
                />
              </Panel>
              <Partitions consumer={consumer} />
              {consumer.restart && <LastRestart restart={consumer.restart} />}
            </>
          )
        }
      </Loaded>
    </DetailPage>
  );
}

function Problems({ consumer }: { readonly consumer: Consumer }) {
  const { desiredState, changedBy, changeTime, restart, unknown, strangers, members } = consumer;
  return (
    <>
      {restart?.error && desiredState === DesiredState.STOPPED && (
        <Notice tone="danger">
          The offset reset failed and left the consumer group stopped: {restart.error}
        </Notice>
      )}
      {desiredState !== DesiredState.RUNNING && (
        <Notice tone="warning">
          <strong>This consumer group is not storing events.</strong>{" "}
          {desiredState === DesiredState.RESTARTING
            ? "Offset reset requested"
            : labelOf(DesiredState, desiredState)}{" "}
          by {changedBy} <Time value={changeTime} relative />. New events wait in the event log.
        </Notice>
      )}
      {members
        .filter(({ error, gone }) => error !== "" && !gone)
        .map(({ worker, error, state }) => (
          <Notice key={worker} tone={state === ConsumerState.FAILED ? "danger" : "warning"}>
            <code>{worker}</code>: {error}
          </Notice>
        ))}
      {strangers.length > 0 && (
        <Notice tone="warning">Members that are not Weir workers: {strangers.join(", ")}</Notice>
      )}
      {unknown !== "" && <Notice tone="warning">Some figures are unknown: {unknown}</Notice>}
    </>
  );
}

function Figures({ consumer }: { readonly consumer: Consumer }) {
  const { lag, members, generation, partitions } = consumer;
  const tone = isBehind(consumer) ? "warning" : undefined;
  const assigned = partitions.filter(({ worker }) => worker !== "").length;
  return (
    <div className="stats">
      <Stat
        label="Not stored yet"
        value={lag === undefined ? "Unknown" : formatCount(lag)}
        tone={tone}
        note="Accepted events (consumer lag)"
      />
      <Stat
        label="Oldest waiting record"
        value={formatOldestAge(consumer)}
        tone={tone}
        note="Time since it was accepted"
      />
      <Stat
        label="Live workers"
        value={members.filter(({ gone }) => !gone).length}
        note={`${assigned} of ${partitions.length} partitions assigned`}
      />
      <Stat label="Generation" value={formatCount(generation)} note="Increases with each offset reset" />
    </div>
  );
}

function Partitions({ consumer: { partitions } }: { readonly consumer: Consumer }) {
  const maxLag = Math.max(1, ...partitions.map(({ lag }) => Number(lag ?? 0)));
  return (
    <Panel flush title="Partitions" description={partitions[0]?.topic}>
      <Table
        label="Partitions"
        rows={partitions}
        rowKey={({ topic, partition }) => `${topic}:${partition}`}
        empty={<EmptyState title="The partitions are unknown" />}
        columns={[
          { header: "Partition", width: 84, cell: ({ partition }) => partition },
          { header: "Lag", width: 90, align: "right", cell: ({ lag }) => <Count value={lag} /> },
          {
            header: "Relative lag",
            hideHeader: true,
            cell: ({ lag, partition }) => (
              <Progress label={`Lag of partition ${partition}`} value={Number(lag ?? 0) / maxLag} />
            ),
          },
          {
            header: "Log start",
            width: 110,
            align: "right",
            cell: ({ logStart }) => <Count value={logStart} />,
          },
          {
            header: "Checkpoint",
            width: 110,
            align: "right",
            cell: ({ stored }) => <Count value={stored} />,
          },
          {
            header: "Committed",
            width: 110,
            align: "right",
            cell: ({ committed, divergence = 0n }) => (
              <Count value={committed} tone={divergence < 0n ? "danger" : "neutral"} />
            ),
          },
          { header: "Log end", width: 110, align: "right", cell: ({ logEnd }) => <Count value={logEnd} /> },
          { header: "Worker", align: "right", cell: ({ worker }) => <Name className="mono">{worker}</Name> },
        ]}
      />
    </Panel>
  );
}

function LastRestart({ restart }: { readonly restart: ConsumerRestart }) {
  const { step, error, seeks, startedBy, startTime } = restart;
  const label = labelOf(RestartStep, step);
  return (
    <Panel
      flush
      title="Last offset reset"
      description={
        <>
          By {startedBy} at <Time value={startTime} />
        </>
      }
      actions={
        error === "" ? (
          <Badge tone={step === RestartStep.COMPLETED ? "success" : "info"}>{label}</Badge>
        ) : (
          <Badge tone="danger">Failed while {label.toLowerCase()}</Badge>
        )
      }
    >
      <Table
        label="Offset changes"
        columns={SEEK_COLUMNS}
        rows={seeks}
        rowKey={({ partition }) => String(partition)}
      />
    </Panel>
  );
}
