import { Plus, Webhook } from "lucide-react";
import { use } from "react";
import { Link, useLocation } from "wouter";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { plural } from "../../lib/format.ts";
import { Button } from "../../ui/button.tsx";
import { EmptyState } from "../../ui/feedback.tsx";
import { Page } from "../../ui/page.tsx";
import { Panel } from "../../ui/panel.tsx";
import { type Column, Table } from "../../ui/table.tsx";
import { Time } from "../../ui/time.tsx";
import { AccountContext, IfWritable } from "../account.tsx";
import { useEndpoints } from "../queries.ts";
import { addressOf, EndpointBadge, endpointHref, endpointLabel } from "./labels.tsx";
import { labelOf, selectionOf } from "./selection.ts";
import { WithdrawnNotices } from "./withdrawn.tsx";

const COLUMNS: readonly Column<Subscription>[] = [
  {
    header: "Endpoint",
    cell: (endpoint) => (
      <>
        {endpointLabel(endpoint)}
        <code className="second-line">{addressOf(endpoint)}</code>
      </>
    ),
  },
  { header: "Status", width: 150, cell: (endpoint) => <EndpointBadge endpoint={endpoint} /> },
  { header: "Receives", width: 260, cell: ({ filter }) => <span className="muted">{describe(filter)}</span> },
  {
    header: "Last success",
    width: 140,
    align: "right",
    cell: ({ health }) => (
      <span className="muted">
        {health?.lastSuccessTime ? <Time value={health.lastSuccessTime} relative /> : "No success yet"}
      </span>
    ),
  },
];

/** The tenant's endpoints. */
export default function EndpointsPage() {
  const query = useEndpoints();
  const { maxEndpoints } = use(AccountContext);
  const [, navigate] = useLocation();
  const isFull = query.data !== undefined && query.data.length >= maxEndpoints;
  const add = (
    <IfWritable>
      <Button
        variant="primary"
        icon={Plus}
        disabledReason={isFull ? `Your account can have ${plural(maxEndpoints, "endpoint")}.` : undefined}
        onClick={() => navigate("/edit")}
      >
        Add endpoint
      </Button>
    </IfWritable>
  );
  return (
    <Page
      title="Endpoints"
      description="The URLs and queues to which we send your events."
      actions={query.data?.length ? add : undefined}
    >
      <WithdrawnNotices endpoints={query.data ?? []} />
      <Panel flush query={query}>
        {(endpoints) => (
          <Table
            label="Endpoints"
            columns={COLUMNS}
            rows={endpoints}
            rowKey={({ name }) => name}
            rowHref={({ name }) => endpointHref(name)}
            empty={
              <EmptyState icon={Webhook} title="No endpoints yet" action={add}>
                An endpoint gets a signed request whenever something happens in your account. It can be your
                own server, a queue in Amazon SQS, or a channel in Slack, Discord or Teams.{" "}
                <Link href="/reference">How it works</Link>
              </EmptyState>
            }
          />
        )}
      </Panel>
    </Page>
  );
}

function describe(filter: string): string {
  const { patterns, condition } = selectionOf(filter);
  const [first = "", ...more] = patterns.map(labelOf);
  return `${first}${more.length > 0 ? ` and ${more.length} more` : ""}${condition === "" ? "" : ", filtered"}`;
}
