import "./event-types.css";

import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Shapes } from "lucide-react";

import { type EventType, EventTypeService } from "#sdk/event-types.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Text } from "../admin/values.tsx";
import { formatCount } from "../lib/format.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { EmptyState, Progress } from "../ui/feedback.tsx";
import { Segmented, TextField } from "../ui/forms/fields.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { DescribeButton } from "./describe-button.tsx";
import { TypeDetail } from "./detail.tsx";
import { TypeEditor } from "./editor.tsx";
import { typeHref, TypeLabels } from "./labels.tsx";

const VIEWS = [
  { value: "", label: "All" },
  { value: "described", label: "Described" },
];

/** The event types, or the one that the URL names. */
export default function EventTypesPage() {
  const params = useParams();
  const name = params.get("name") ?? "";
  if (name === "") return <TypeList />;
  return params.has("edit") ? <TypeEditor key={name} name={name} /> : <TypeDetail key={name} name={name} />;
}

function TypeList() {
  const params = useParams();
  const [search, view] = [params.get("query") ?? "", params.get("view") ?? ""];
  const query = useQuery(
    EventTypeService.method.listEventTypes,
    { query: search.trim(), describedOnly: view === "described", pageToken: usePageToken() },
    { placeholderData: keepPreviousData },
  );
  return (
    <Page
      title="Event types"
      description="Every type in the stored events, and what its data holds."
      actions={<DescribeButton />}
    >
      <div className="admin-toolbar">
        <form role="search" onSubmit={(event) => event.preventDefault()}>
          <TextField
            label="Search types"
            hideLabel
            type="search"
            placeholder="Search types"
            value={search}
            onChange={(text) => setParams({ query: text, page: undefined }, { replace: true })}
          />
        </form>
        <Segmented
          label="Types to show"
          options={VIEWS}
          value={view}
          onChange={(value) => setParams({ view: value, page: undefined })}
        />
      </div>
      <Panel flush query={query}>
        {({ eventTypes, nextPageToken }) => (
          <>
            <Table
              label="Event types"
              columns={columnsFor(eventTypes)}
              rows={eventTypes}
              rowKey={({ name }) => name}
              rowHref={({ type }) => typeHref(type)}
              empty={
                <EmptyState
                  icon={Shapes}
                  title={search + view === "" ? "No event types yet" : "No type matches"}
                >
                  A type appears here as soon as one of its events is stored, or you describe it.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
    </Page>
  );
}

function columnsFor(types: readonly EventType[]): readonly Column<EventType>[] {
  const most = Math.max(...types.map(({ recentCount }) => Number(recentCount)));
  return [
    { header: "Type", cell: ({ type }) => <Text className="mono">{type}</Text> },
    { header: "Description", cell: ({ description }) => <Text className="muted">{description}</Text> },
    { header: "Labels", width: 240, cell: (type) => <TypeLabels type={type} /> },
    {
      header: "Share",
      hideHeader: true,
      width: 110,
      cell: ({ recentCount }) => <Progress label="Relative volume" value={Number(recentCount) / most} />,
    },
    {
      header: "Last 7 days",
      width: 110,
      align: "right",
      cell: ({ recentCount }) => formatCount(recentCount),
    },
  ];
}
