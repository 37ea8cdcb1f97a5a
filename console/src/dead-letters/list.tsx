import { useQuery } from "@connectrpc/connect-query";
import { Check, CircleCheck, RotateCcw, SearchX } from "lucide-react";
import { useState } from "react";

import { type DeadLetter, DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { CURRENT } from "../admin/clients.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { Pager, setListParams, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { useSelection } from "../admin/selection.tsx";
import { EventName, Name, Text } from "../admin/values.tsx";
import { formatCount, humanize, plural } from "../lib/format.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Select } from "../ui/forms/fields.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { REASONS, StateBadge } from "./labels.tsx";
import { ReplayDialog } from "./replay-dialog.tsx";
import { ResolveDialog, type ResolveSelection } from "./resolve-dialog.tsx";

const REASON_OPTIONS = [
  { value: "", label: "All reasons" },
  ...[...REASONS.keys()].map((value) => ({ value, label: humanize(value) })),
];

const STATE_OPTIONS = [
  { value: "", label: "Unresolved" },
  { value: "all", label: "All states" },
];

const COLUMNS: readonly Column<DeadLetter>[] = [
  {
    header: "Time",
    width: 176,
    cell: ({ time }) => <Time value={time} />,
  },
  { header: "Status", width: 130, cell: (letter) => <StateBadge letter={letter} /> },
  {
    header: "Reason",
    width: 140,
    cell: ({ reason }) => humanize(reason || "FOREIGN_RECORD"),
  },
  {
    header: "Event",
    cell: ({ event, source }) => (event === "" ? <Name>{source}</Name> : <EventName name={event} />),
  },
  { header: "Subject", width: 130, cell: ({ subject }) => <Name className="mono">{subject}</Name> },
  { header: "Problem", cell: ({ detail }) => <Text className="muted">{detail}</Text> },
  {
    header: "Partition",
    width: 76,
    align: "right",
    cell: ({ origin }) => origin.value?.position?.partition,
  },
  {
    header: "Offset",
    width: 96,
    align: "right",
    cell: ({ origin }) => origin.value?.position?.offset,
  },
];

/** The dead letters that match the filter in the URL, with bulk actions. */
export function DeadLetterList() {
  const [[filter], [reason]] = [useUrlState("filter"), useUrlState("reason")];
  const [state] = useUrlState("state");
  const unresolved = state !== "all";
  const pageToken = usePageToken();
  const hrefWith = useHrefWith();
  const query = useQuery(
    DeadLetterAdminService.method.listDeadLetters,
    { filter, reason, unresolved, pageToken },
    CURRENT,
  );
  const selection = useSelection(query.data?.deadLetters.filter(({ origin }) => origin.case === "log") ?? []);
  const [replaying, setReplaying] = useState<readonly DeadLetter[]>();
  const [resolving, setResolving] = useState<ResolveSelection>();
  const count = selection.names.length;
  return (
    <>
      <div className="admin-toolbar">
        <ListSearch
          mono
          param="filter"
          label="Filter"
          placeholder="Filter, such as time >= now-1h AND partition = 3"
        />
        <Select
          hideLabel
          label="Reason"
          options={REASON_OPTIONS}
          value={reason}
          onChange={(value) => setListParams({ reason: value })}
        />
        <Select
          hideLabel
          label="State"
          options={STATE_OPTIONS}
          value={unresolved ? "" : "all"}
          onChange={(value) => setListParams({ state: value })}
        />
        <Button
          icon={Check}
          scope="admin.write"
          onClick={() => setResolving(count > 0 ? { names: selection.names } : { filter, reason, all: true })}
        >
          {count > 0 ? `Resolve ${formatCount(count)} selected…` : "Resolve all matching…"}
        </Button>
        <Button
          icon={RotateCcw}
          scope="admin.write"
          disabledReason={count === 0 ? "Select the dead letters to replay." : undefined}
          onClick={() =>
            setReplaying(query.data?.deadLetters.filter(({ name }) => selection.names.includes(name)))
          }
        >
          Replay {count > 0 && formatCount(count)} selected…
        </Button>
      </div>
      <Panel flush query={query}>
        {({ deadLetters, nextPageToken, truncated, scanned }) => (
          <>
            {truncated && (
              <Notice tone="warning">
                The search reached its time limit after {plural(scanned, "dead letter")}. The next page
                continues it.
              </Notice>
            )}
            <Table
              label="Dead letters"
              columns={[selection.column, ...COLUMNS]}
              rows={deadLetters}
              rowKey={({ name }) => name}
              rowHref={({ name }) => hrefWith({ name })}
              empty={
                filter + reason + pageToken === "" && !truncated ? (
                  <EmptyState
                    icon={CircleCheck}
                    title={unresolved ? "No unresolved dead letters" : "No dead letters"}
                  >
                    A record that cannot be stored is kept here, so that you can inspect and replay it.
                  </EmptyState>
                ) : (
                  <EmptyState icon={SearchX} title="No matching dead letters on this page" />
                )
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {resolving && (
        <ResolveDialog
          selection={resolving}
          onResolved={selection.clear}
          onClose={() => setResolving(undefined)}
        />
      )}
      {replaying && (
        <ReplayDialog
          letters={replaying}
          onReplayed={selection.clear}
          onClose={() => setReplaying(undefined)}
        />
      )}
    </>
  );
}
