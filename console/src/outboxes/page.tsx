import { useQuery } from "@connectrpc/connect-query";

import { type Outbox, OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { LIVE } from "../admin/clients.ts";
import { Count, idOf, Text } from "../admin/values.tsx";
import { href, useUrlState } from "../lib/url-state.ts";
import { EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { OutboxDetail } from "./detail.tsx";
import { EntryDetail } from "./entry.tsx";
import { countsOf, RelayBadge, relayProblemOf } from "./status.tsx";

const COLUMNS: readonly Column<Outbox>[] = [
  { header: "Outbox", width: 200, cell: ({ name }) => idOf(name) },
  { header: "Relay", width: 120, cell: (outbox) => <RelayBadge outbox={outbox} /> },
  { header: "Problem", cell: (outbox) => <Text className="muted">{relayProblemOf(outbox) ?? ""}</Text> },
  {
    header: "Poisoned",
    width: 100,
    align: "right",
    cell: (outbox) => <Count value={countsOf(outbox).poisoned} tone="danger" />,
  },
  {
    header: "Pending",
    width: 100,
    align: "right",
    cell: (outbox) => <Count value={countsOf(outbox).pending} />,
  },
  {
    header: "Oldest pending",
    width: 140,
    align: "right",
    cell: ({ oldestPendingTime }) => <Time value={oldestPendingTime} relative />,
  },
];

/** The outboxes, or the outbox or entry that the URL names. */
export default function OutboxesPage() {
  const [name] = useUrlState("name");
  if (name === "") return <OutboxList />;
  return name.split("/")[2] === "entries" ? (
    <EntryDetail key={name} name={name} />
  ) : (
    <OutboxDetail key={name} name={name} />
  );
}

function OutboxList() {
  const query = useQuery(OutboxAdminService.method.listOutboxes, {}, LIVE);
  return (
    <Page title="Outboxes" description="Events that applications record in their own transactions.">
      <Panel flush query={query}>
        {({ outboxes }) => (
          <Table
            label="Outboxes"
            columns={COLUMNS}
            rows={outboxes}
            rowKey={({ name }) => name}
            rowHref={({ name }) => href("/outboxes", { name })}
            empty={
              <EmptyState title="No outboxes">
                Run <code>weir outbox install</code> for an application's database, then add it to{" "}
                <code>WEIR_OUTBOXES</code> on the server and the workers.
              </EmptyState>
            }
          />
        )}
      </Panel>
    </Page>
  );
}
