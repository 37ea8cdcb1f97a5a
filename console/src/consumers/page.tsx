import { useQuery } from "@connectrpc/connect-query";
import { Layers } from "lucide-react";

import { type Consumer, ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { LIVE } from "../admin/clients.ts";
import { Count, idOf } from "../admin/values.tsx";
import { href, useUrlState } from "../lib/url-state.ts";
import { EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { ConsumerDetail } from "./detail.tsx";
import { formatOldestAge, StatusBadge } from "./status.tsx";

const COLUMNS: readonly Column<Consumer>[] = [
  { header: "Group", cell: ({ name }) => idOf(name) },
  { header: "State", width: 130, cell: (consumer) => <StatusBadge consumer={consumer} /> },
  {
    header: "Live workers",
    width: 120,
    align: "right",
    cell: ({ members }) => <Count value={members.filter(({ gone }) => !gone).length} />,
  },
  { header: "Lag", width: 120, align: "right", cell: ({ lag }) => <Count value={lag} /> },
  { header: "Oldest waiting", width: 150, align: "right", cell: formatOldestAge },
];

/** The consumer groups, or the one that the URL names. */
export default function ConsumersPage() {
  const [name] = useUrlState("name");
  return name === "" ? <ConsumerList /> : <ConsumerDetail key={name} name={name} />;
}

function ConsumerList() {
  const query = useQuery(ConsumerAdminService.method.listConsumers, {}, LIVE);
  // Most installations have one group, and a list of it would only cost a click.
  const [only, ...others] = query.data?.consumers ?? [];
  if (only !== undefined && others.length === 0) return <ConsumerDetail name={only.name} />;
  return (
    <Page title="Consumers" description="The groups that move events from the event log to the event store.">
      <Panel flush query={query}>
        {({ consumers }) => (
          <Table
            label="Consumer groups"
            columns={COLUMNS}
            rows={consumers}
            rowKey={({ name }) => name}
            rowHref={({ name }) => href("/consumers", { name })}
            empty={<EmptyState icon={Layers} title="No consumer groups" />}
          />
        )}
      </Panel>
    </Page>
  );
}
