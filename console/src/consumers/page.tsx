import { useQuery } from "@connectrpc/connect-query";
import { Layers, Server } from "lucide-react";

import { type Consumer, ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { api, LIVE } from "../admin/clients.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Count, Dash, idOf } from "../admin/values.tsx";
import { usePacedQuery } from "../api/paced-query.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatCount } from "../lib/format.ts";
import { href, useUrlState } from "../lib/url-state.ts";
import { subscriptionLabel } from "../subscriptions/names.ts";
import { formatBacklog, StatusBadge as ConditionBadge } from "../subscriptions/status.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { ConsumerDetail } from "./detail.tsx";
import { CONSUMER_COLUMNS, consumerKey, type ConsumerRow, consumerRows } from "./live.tsx";
import { formatOldestAge, StatusBadge } from "./status.tsx";

const OWN_COLUMNS: readonly Column<ConsumerRow>[] = [
  { header: "Subscription", cell: ({ subscription }) => subscriptionLabel(subscription.name) },
  ...CONSUMER_COLUMNS,
  {
    header: "Status",
    width: 140,
    cell: ({ subscription }) => <ConditionBadge subscription={subscription} />,
  },
  { header: "Backlog", width: 90, align: "right", cell: ({ subscription }) => formatBacklog(subscription) },
];

const GROUP_COLUMNS: readonly Column<Consumer>[] = [
  { header: "Group", cell: ({ name }) => idOf(name) },
  { header: "State", width: 130, cell: (consumer) => <StatusBadge consumer={consumer} /> },
  {
    header: "Live workers",
    width: 120,
    align: "right",
    cell: ({ members }) => <Count value={members.filter(({ gone }) => !gone).length} />,
  },
  { header: "Not stored yet", width: 120, align: "right", cell: ({ lag }) => <Count value={lag} /> },
  {
    header: "Skipped records",
    width: 140,
    align: "right",
    cell: ({ skipped }) =>
      skipped ? <span className="text-warning">Up to {formatCount(skipped.records)}</span> : <Dash />,
  },
  { header: "Oldest waiting", width: 150, align: "right", cell: formatOldestAge },
];

/** The user's consumers and Weir's own groups, or the group that the URL names. */
export default function ConsumersPage() {
  const [name] = useUrlState("name");
  return name === "" ? <ConsumerList /> : <ConsumerDetail key={name} name={name} />;
}

function ConsumerList() {
  const [noSubscriptions, noAdmin] = [useMissingScope("subscriptions.read"), useMissingScope("admin.read")];
  return (
    <Page title="Consumers">
      {noSubscriptions ? (
        <Notice>Your pull consumers are not shown. {noSubscriptions}</Notice>
      ) : (
        <OwnConsumers />
      )}
      {noAdmin ? <Notice>Weir's own consumer groups are not shown. {noAdmin}</Notice> : <Groups />}
    </Page>
  );
}

function OwnConsumers() {
  const pageToken = usePageToken();
  const query = usePacedQuery(
    (signal) => api.subscriptions.listSubscriptions({ pageSize: 200, pageToken }, { signal }),
    { queryKey: ["consumers", pageToken], intervalMs: 5000 },
  );
  return (
    <Panel flush title="Your pull consumers" description="They pull from your subscriptions" query={query}>
      {({ subscriptions, nextPageToken }) => (
        <>
          <Table
            label="Your pull consumers"
            columns={OWN_COLUMNS}
            rows={subscriptions.flatMap(consumerRows)}
            rowKey={consumerKey}
            rowHref={({ subscription: { name } }) => href("/subscriptions", { name })}
            empty={
              <EmptyState
                icon={Server}
                title={`No pull subscriptions${pageToken || nextPageToken ? " on this page" : ""}`}
              >
                A service appears here while it consumes a pull subscription.
              </EmptyState>
            }
          />
          <Pager next={nextPageToken} />
        </>
      )}
    </Panel>
  );
}

function Groups() {
  const query = useQuery(ConsumerAdminService.method.listConsumers, {}, LIVE);
  return (
    <Panel
      flush
      title="Weir's own consumer groups"
      description="They store the accepted events"
      query={query}
    >
      {({ consumers }) => (
        <Table
          label="Consumer groups"
          columns={GROUP_COLUMNS}
          rows={consumers}
          rowKey={({ name }) => name}
          rowHref={({ name }) => href("/consumers", { name })}
          empty={<EmptyState icon={Layers} title="No consumer groups" />}
        />
      )}
    </Panel>
  );
}
