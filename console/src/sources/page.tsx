import "./sources.css";

import { useQuery } from "@connectrpc/connect-query";
import { Import, Plus } from "lucide-react";
import { useState } from "react";

import { type Source, SourceService } from "#gen/weir/v1/source_pb.ts";
import { urlForProvider } from "#frontend/sources/retries.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Count, idOf, Name } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { href, useParams } from "../lib/url-state.ts";
import { Button, CopyButton } from "../ui/button.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { SourceDetail } from "./detail.tsx";
import { CreateDialog } from "./form.tsx";
import { providerLabel, StatusBadge } from "./status.tsx";

const COLUMNS: readonly Column<Source>[] = [
  {
    header: "Inbound webhook",
    cell: ({ name, description }) => (
      <span title={description}>
        {idOf(name)} <small className="muted truncate">{description}</small>
      </span>
    ),
  },
  { header: "Status", width: 124, cell: (source) => <StatusBadge source={source} /> },
  { header: "Provider", width: 140, cell: providerLabel },
  {
    header: "URL",
    width: 280,
    cell: (source) => (
      <span className="row">
        <Name className="mono muted">{urlForProvider(source)}</Name>
        <CopyButton text={urlForProvider(source)} label="Copy URL" />
      </span>
    ),
  },
  {
    header: "Accepted",
    width: 84,
    align: "right",
    cell: ({ health }) => <Count value={health?.acceptedCount} />,
  },
  {
    header: "Rejected",
    width: 84,
    align: "right",
    cell: ({ health }) => <Count value={health?.rejectedCount} />,
  },
  {
    header: "Last accepted",
    width: 116,
    align: "right",
    cell: ({ health }) => <Time value={health?.lastAcceptTime} relative />,
  },
];

/** The sources, or the one that the URL names. */
export default function SourcesPage() {
  const name = useParams().get("name") ?? "";
  return name === "" ? <SourceList /> : <SourceDetail key={name} name={name} />;
}

function SourceList() {
  const query = useQuery(
    SourceService.method.listSources,
    { pageToken: usePageToken() },
    { refetchInterval: 5000 },
  );
  const [isCreating, setCreating] = useState(false);
  const urlWarning = query.data?.sources[0]?.urlWarning;
  return (
    <Page
      title="Inbound webhooks"
      description="Receive webhooks from Stripe, GitHub and others as events. The API and the CLI call these webhook sources."
      actions={
        <Button
          variant="primary"
          icon={Plus}
          scope="sources.write"
          disabledReason={useMissingScope("events.write")}
          onClick={() => setCreating(true)}
        >
          New inbound webhook
        </Button>
      }
    >
      {urlWarning && <Notice tone="warning">{urlWarning}</Notice>}
      <Panel flush query={query}>
        {({ sources, nextPageToken }) => (
          <>
            <Table
              label="Inbound webhooks"
              columns={COLUMNS}
              rows={sources}
              rowKey={({ name }) => name}
              rowHref={({ name }) => href("/sources", { name })}
              empty={
                <EmptyState icon={Import} title="No inbound webhooks yet">
                  An inbound webhook is a URL that you give to a provider. Weir verifies each request and
                  stores it once, even while your handler is down.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {isCreating && <CreateDialog onClose={() => setCreating(false)} />}
    </Page>
  );
}
