import { Code } from "@connectrpc/connect";
import { useQuery } from "@connectrpc/connect-query";

import {
  type Outbox,
  OutboxAdminService,
  type OutboxEntry,
  OutboxEntryState,
} from "#gen/weir/admin/v1/outbox_pb.ts";
import { LIVE } from "../admin/clients.ts";
import { DetailPage, Pager, setListParams, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { useSelection } from "../admin/selection.tsx";
import { EventName, idOf, Name, Text } from "../admin/values.tsx";
import { formatCount, formatDuration, toMs } from "../lib/format.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Stat } from "../ui/details.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { AbandonedNotice } from "./abandoned.tsx";
import { PoisonedActions } from "./entry-actions.tsx";
import { countsOf, isUnlisted, RelayBadge, relayProblemOf } from "./status.tsx";
import { WatchedTables } from "./watched-tables.tsx";

const TABS = [
  {
    value: "poisoned",
    label: "Poisoned",
    state: OutboxEntryState.POISONED,
    empty: "An entry is set aside here if its event is invalid, or has been rejected five times.",
  },
  {
    value: "pending",
    label: "Pending",
    state: OutboxEntryState.PENDING,
    empty: "Nothing is waiting for the relay.",
  },
  {
    value: "published",
    label: "Published",
    state: OutboxEntryState.PUBLISHED,
    empty: "Published entries stay here until their retention ends.",
  },
] as const;

const COLUMNS: readonly Column<OutboxEntry>[] = [
  { header: "Entry", width: 90, cell: ({ name }) => idOf(name) },
  { header: "Recorded", width: 176, cell: ({ recordTime }) => <Time value={recordTime} /> },
  { header: "Type", width: 200, cell: ({ type }) => <Name>{type}</Name> },
  { header: "Event", width: 220, cell: ({ event }) => <EventName name={event} /> },
];
const LAST_ERROR: Column<OutboxEntry> = {
  header: "Last error",
  cell: ({ lastError }) => <Text className="muted">{lastError}</Text>,
};
const PUBLISHED: Column<OutboxEntry> = {
  header: "Published",
  cell: ({ publishTime }) => <Time value={publishTime} />,
};

/** One outbox: its backlog and its entries. */
export function OutboxDetail({ name }: { readonly name: string }) {
  const query = useQuery(OutboxAdminService.method.getOutbox, { name }, LIVE);
  const current = query.data?.outbox;
  const hasEntries = current === undefined ? query.error?.code !== Code.NotFound : !isUnlisted(current);
  return (
    <DetailPage
      title={idOf(name)}
      parent={{ label: "Outboxes", href: "/outboxes" }}
      status={current && <RelayBadge outbox={current} />}
    >
      <Loaded query={query}>{({ outbox }) => outbox && <Figures outbox={outbox} />}</Loaded>
      {hasEntries && <Entries parent={name} />}
      <WatchedTables tables={current?.watchedTables ?? []} />
    </DetailPage>
  );
}

function Figures({ outbox }: { readonly outbox: Outbox }) {
  const { pending, poisoned } = countsOf(outbox);
  const { oldestPendingTime, relays, lastRelayTime } = outbox;
  const problem = relayProblemOf(outbox);
  return (
    <>
      {problem !== undefined && <Notice tone="danger">{problem}</Notice>}
      {outbox.abandonedDatabases.length > 0 && <AbandonedNotice outbox={outbox} />}
      {pending !== undefined && poisoned !== undefined && (
        <div className="stats">
          <Stat
            label="Poisoned"
            value={formatCount(poisoned)}
            tone={poisoned > 0n ? "danger" : undefined}
            note="Kept until requeued or discarded"
          />
          <Stat label="Pending" value={formatCount(pending)} note="Waiting to be published" />
          <Stat
            label="Oldest pending entry"
            value={
              oldestPendingTime ? formatDuration(Math.max(0, Date.now() - toMs(oldestPendingTime))) : "None"
            }
            note="Time since it was recorded"
          />
          <Stat
            label="Relays"
            value={relays.length}
            note={
              lastRelayTime ? (
                <>
                  Last report <Time value={lastRelayTime} relative />
                </>
              ) : (
                "No reports"
              )
            }
          />
        </div>
      )}
    </>
  );
}

function Entries({ parent }: { readonly parent: string }) {
  const [chosen] = useUrlState("state");
  const tab = TABS.find(({ value }) => value === chosen) ?? TABS[0];
  const hrefWith = useHrefWith();
  const query = useQuery(
    OutboxAdminService.method.listOutboxEntries,
    { parent, state: tab.state, pageToken: usePageToken() },
    LIVE,
  );
  const poisoned = tab.value === "poisoned" ? (query.data?.entries ?? []) : [];
  const { names, column } = useSelection(poisoned);
  const columns = [
    ...(poisoned.length > 0 ? [column] : []),
    ...COLUMNS,
    tab.value === "published" ? PUBLISHED : LAST_ERROR,
  ];
  return (
    <>
      <div className="admin-toolbar">
        <Segmented
          label="Entry state"
          options={TABS}
          value={tab.value}
          onChange={(state) => setListParams({ state })}
        />
        <span className="grow" />
        {poisoned.length > 0 && (
          <PoisonedActions
            parent={parent}
            names={names}
            suffix={names.length > 0 ? ` ${names.length} selected` : " all"}
          />
        )}
      </div>
      <Panel flush query={query}>
        {({ entries, nextPageToken }) => (
          <>
            <Table
              label="Entries"
              columns={columns}
              rows={entries}
              rowKey={({ name }) => name}
              rowHref={({ name }) => hrefWith({ name })}
              empty={<EmptyState title={`No ${tab.value} entries`}>{tab.empty}</EmptyState>}
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
    </>
  );
}
