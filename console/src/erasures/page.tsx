import { useQuery } from "@connectrpc/connect-query";
import { Ban, Eraser } from "lucide-react";
import { useState } from "react";

import { type Erasure, ErasureService, ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api, LIVE } from "../admin/clients.ts";
import { DetailPage, Pager, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { Count, idOf, Text } from "../admin/values.tsx";
import { href, useUrlState } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Details } from "../ui/details.tsx";
import { EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { useErasure } from "./progress.tsx";
import { StartErasureDialog } from "./start-dialog.tsx";
import { ErasureNotices, ErasureSummary, StateBadge } from "./summary.tsx";

const { listErasures } = ErasureService.method;

const COLUMNS: readonly Column<Erasure>[] = [
  { header: "Started", width: 184, cell: ({ startTime }) => <Time value={startTime} /> },
  { header: "State", width: 120, cell: (erasure) => <StateBadge erasure={erasure} /> },
  { header: "Reason", cell: ({ reason }) => <Text>{reason}</Text> },
  { header: "Started by", width: 160, cell: ({ startedBy }) => <Text>{startedBy}</Text> },
  { header: "Events", width: 100, align: "right", cell: ({ counts }) => <Count value={counts?.events} /> },
  {
    header: "Dead letters",
    width: 120,
    align: "right",
    cell: ({ counts }) => <Count value={counts?.deadLetters} />,
  },
];

/** All erasures, or the one that the URL names. */
export default function ErasuresPage() {
  const [name] = useUrlState("name");
  return name === "" ? <ErasureList /> : <ErasureDetail name={name} />;
}

function ErasureList() {
  const query = useQuery(listErasures, { pageToken: usePageToken() }, LIVE);
  const hrefWith = useHrefWith();
  const [isStarting, setStarting] = useState(false);
  return (
    <Page
      title="Erasures"
      description="Permanently remove the content of events, such as one person's data or a leaked password."
      actions={
        <Button variant="primary" icon={Eraser} onClick={() => setStarting(true)}>
          Erase events…
        </Button>
      }
    >
      <Panel flush query={query}>
        {({ erasures, nextPageToken }) => (
          <>
            <Table
              label="Erasures"
              columns={COLUMNS}
              rows={erasures}
              rowKey={({ name }) => name}
              rowHref={({ name }) => hrefWith({ name })}
              empty={
                <EmptyState icon={Eraser} title="No erasures yet">
                  An erased event loses its content, and is still accounted for.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {isStarting && <StartErasureDialog onClose={() => setStarting(false)} />}
    </Page>
  );
}

function ErasureDetail({ name }: { readonly name: string }) {
  const query = useErasure(name);
  const current = query.data?.erasure;
  return (
    <DetailPage
      title={`${current?.dryRun ? "Dry run" : "Erasure"} ${idOf(name)}`}
      parent={{ label: "Erasures", href: href("/erasures", {}) }}
      status={current && <StateBadge erasure={current} />}
      actions={
        current?.state === ErasureState.RUNNING && (
          <ActionButton
            icon={Ban}
            run={() => api.erasures.cancelErasure({ name })}
            done="Erasure cancelled."
            warning="The erasure stops searching. The events that it has already found are still erased."
          >
            Cancel erasure
          </ActionButton>
        )
      }
    >
      {current && <ErasureNotices erasure={current} />}
      <div className="admin-split" data-equal-height>
        <Panel
          title={current?.dryRun ? "Would be erased" : "Erased"}
          description="Backups, the database's log files and receivers can still hold copies."
          query={query}
        >
          {({ erasure }) => erasure && <ErasureSummary erasure={erasure} />}
        </Panel>
        {current && (
          <Panel title="History">
            <Details
              items={[
                ["Reason", current.reason],
                ["Started by", current.startedBy],
                ["Started", <Time value={current.startTime} />],
                ["Last progress", <Time value={current.updateTime} />],
                ["Ended", current.endTime && <Time value={current.endTime} />],
              ]}
            />
          </Panel>
        )}
      </div>
    </DetailPage>
  );
}
