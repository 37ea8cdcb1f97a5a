import "./sources.css";

import { useQuery } from "@connectrpc/connect-query";

import { type Rejection, SourceService } from "#gen/weir/v1/source_pb.ts";
import { LIVE } from "../admin/clients.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Count, Name } from "../admin/values.tsx";
import { humanize } from "../lib/format.ts";
import { Badge } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

const COLUMNS: readonly Column<Rejection>[] = [
  { header: "Time", width: 110, cell: ({ time }) => <Time value={time} relative /> },
  { header: "Reason", width: 190, cell: ({ reason }) => humanize(reason) },
  {
    header: "Sender",
    width: 110,
    cell: ({ verified }) =>
      verified ? <Badge tone="warning">Verified</Badge> : <span className="muted">Not verified</span>,
  },
  { header: "Delivery ID", width: 310, cell: ({ deliveryId }) => <Name className="mono">{deliveryId}</Name> },
  { header: "Likely cause", cell: ({ likelyCause }) => <span className="source-cause">{likelyCause}</span> },
];

/** How many requests a source has rejected for each reason, the most frequent first. */
export function RejectionCounts({ counts }: { readonly counts: Readonly<Record<string, bigint>> }) {
  const sorted = Object.entries(counts).toSorted(([, a], [, b]) => Number(b - a));
  return (
    <Panel flush={sorted.length > 0} title="Rejections by reason" description="Since it was created">
      <Table
        label="Rejections by reason"
        columns={[
          { header: "Reason", cell: ([reason]) => humanize(reason) },
          { header: "Requests", width: 110, align: "right", cell: ([, count]) => <Count value={count} /> },
        ]}
        rows={sorted}
        rowKey={([reason]) => reason}
        empty={<p className="muted">No request has been rejected.</p>}
      />
    </Panel>
  );
}

/** A source's latest rejected requests. */
export function Rejections({ parent }: { readonly parent: string }) {
  const query = useQuery(
    SourceService.method.listRejections,
    { parent, pageSize: 20, pageToken: usePageToken() },
    LIVE,
  );
  return (
    <Panel
      flush
      title="Latest rejections"
      description="Have the provider send these requests again. A request that is not verified may be from anyone."
      query={query}
    >
      {({ rejections, nextPageToken }) => (
        <>
          <Table
            label="Latest rejections"
            columns={COLUMNS}
            rows={rejections}
            // Rejections have no name, and two can be alike in every field.
            rowKey={(rejection) => String(rejections.indexOf(rejection))}
          />
          <Pager next={nextPageToken} />
        </>
      )}
    </Panel>
  );
}
