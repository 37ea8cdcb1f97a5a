import { useQuery } from "@connectrpc/connect-query";
import { Lock } from "lucide-react";
import { Link } from "wouter";

import { attributeOf, type Event, SearchService, Summary } from "#sdk/index.ts";
import { LIVE } from "../admin/clients.ts";
import { Name, Text } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { eventHref } from "../events/rows.ts";
import { and, equals } from "../filter/conditions.ts";
import { href } from "../lib/url-state.ts";
import { EmptyState } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

const TITLE = "Latest events";

const COLUMNS: readonly Column<Event>[] = [
  { header: "Type", cell: ({ cloudEvent }) => <Text>{cloudEvent?.type ?? ""}</Text> },
  { header: "ID", cell: ({ cloudEvent }) => <Name className="mono">{cloudEvent?.id ?? ""}</Name> },
  {
    header: "Subject",
    cell: ({ cloudEvent }) => <Name className="muted">{attributeOf(cloudEvent, "subject") ?? ""}</Name>,
  },
  {
    header: "Received",
    width: 110,
    align: "right",
    cell: ({ receiveTime }) => <Time value={receiveTime} relative />,
  },
];

/** A source's newest events, each with a link to its journey. */
export function LatestEvents({ name }: { readonly name: string }) {
  const missing = useMissingScope("events.read");
  // The source has an index, but any publisher can claim it. The principal is proof.
  const filter = and(equals("source", `/${name}`), equals("principal", name));
  const query = useQuery(
    SearchService.method.searchEvents,
    { filter, pageSize: 8, summaries: [Summary.NONE] },
    { ...LIVE, enabled: missing === undefined },
  );
  if (missing !== undefined) {
    return (
      <Panel flush title={TITLE}>
        <EmptyState icon={Lock} title="You cannot view its events">
          {missing}
        </EmptyState>
      </Panel>
    );
  }
  return (
    <Panel
      flush
      title={TITLE}
      description="Open an event to see its journey."
      actions={<Link href={href("/events", { filter, from: "all" })}>All its events</Link>}
      query={query}
    >
      {({ events }) => (
        <Table
          label={TITLE}
          columns={COLUMNS}
          rows={events}
          rowKey={(event) => event.name}
          rowHref={eventHref}
          empty={
            <EmptyState title="No events yet">
              Have the provider send a test event. It appears here within a few seconds, or among the
              rejections.
            </EmptyState>
          }
        />
      )}
    </Panel>
  );
}
