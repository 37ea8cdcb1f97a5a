import { useQuery } from "@connectrpc/connect-query";
import { useQuery as useCustomQuery } from "@tanstack/react-query";
import { Braces, ListFilter, Pencil } from "lucide-react";
import { useLocation } from "wouter";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { type EventType, EventTypeService } from "#sdk/event-types.ts";
import { SearchService, Summary } from "#sdk/index.ts";
import { listAllSubscriptions } from "../admin/clients.ts";
import { DetailPage } from "../admin/navigation.tsx";
import { idOf, Text, toIso } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { and, equals } from "../filter/conditions.ts";
import { plural } from "../lib/format.ts";
import { href, setParams, useParams, useUrlState } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Chart } from "../ui/chart.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { EmptyState } from "../ui/feedback.tsx";
import { Segmented } from "../ui/fields.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { severityChartData } from "../ui/severity.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { TypeEditor } from "./editor.tsx";
import { FieldTable } from "./field-table.tsx";
import { TypeLabels } from "./labels.tsx";
import { namesType } from "./named-types.ts";

const SCHEMA_VIEWS = [
  { value: "", label: "Fields" },
  { value: "json", label: "JSON" },
];

const SUBSCRIPTION_COLUMNS: readonly Column<Subscription>[] = [
  { header: "Subscription", cell: ({ name }) => idOf(name) },
  {
    header: "Filter",
    cell: ({ filter, expect }) => (
      <Text className="mono muted">
        {expect ? `${filter || "Every event"}, followed by ${expect.filter}` : filter}
      </Text>
    ),
  },
];

const edit = (): void => setParams({ edit: "1" });

/** One event type: its schema, example, volume and subscriptions, or its editor. */
export function TypeDetail({ name }: { readonly name: string }) {
  const [, navigate] = useLocation();
  const isEditing = useParams().has("edit");
  const query = useQuery(EventTypeService.method.getEventType, { name });
  const type = query.data?.eventType;
  if (isEditing && type !== undefined && !query.isLoading) return <TypeEditor current={type} />;
  const actions = type && (
    <>
      <Button
        icon={ListFilter}
        onClick={() => navigate(href("/events", { filter: equals("type", type.type), from: "now-7d" }))}
      >
        View events
      </Button>
      <Button variant="primary" icon={Pencil} scope="types.write" onClick={edit}>
        Edit
      </Button>
    </>
  );
  return (
    <DetailPage
      title={type?.type ?? "Event type"}
      parent={{ label: "Event types", href: "/event-types" }}
      status={type && <TypeLabels type={type} />}
      actions={actions}
    >
      <Loaded query={query}>{({ eventType }) => eventType && <Content type={eventType} />}</Loaded>
    </DetailPage>
  );
}

function Content({ type }: { readonly type: EventType }) {
  return (
    <>
      {type.description !== "" && <p className="type-description">{type.description}</p>}
      <div className="admin-split">
        <Schema schema={type.schema} />
        <div className="stack">
          <Volume type={type} />
          {type.example !== "" && (
            <Panel title="Example">
              <CodeBlock label="Example data" text={type.example} />
            </Panel>
          )}
          <Subscriptions type={type.type} />
        </div>
      </div>
    </>
  );
}

function Schema({ schema }: { readonly schema: string }) {
  const [view, setView] = useUrlState("schema");
  if (schema === "") {
    const action = (
      <Button scope="types.write" onClick={edit}>
        Add a schema
      </Button>
    );
    return (
      <Panel title="Schema">
        <EmptyState icon={Braces} title="No schema yet" action={action}>
          Weir can infer a schema from the stored events. A schema never stops an event from being accepted.
        </EmptyState>
      </Panel>
    );
  }
  const actions = <Segmented label="Schema view" options={SCHEMA_VIEWS} value={view} onChange={setView} />;
  return (
    <Panel title="Schema" flush={view !== "json"} actions={actions}>
      {view === "json" ? <CodeBlock label="JSON Schema" text={schema} /> : <FieldTable schema={schema} />}
    </Panel>
  );
}

function Volume({ type: { type, recentCount } }: { readonly type: EventType }) {
  const [, navigate] = useLocation();
  const filter = equals("type", type);
  const query = useQuery(SearchService.method.searchEvents, {
    filter: and(filter, "time >= now-7d"),
    pageSize: 1,
    summaries: [Summary.HISTOGRAM],
  });
  const open = (from: number, to: number): void =>
    navigate(href("/events", { filter, from: toIso(from), to: toIso(to) }));
  return (
    <Panel title="Volume" description={`${plural(recentCount, "event")} in the last 7 days`} query={query}>
      {({ events, histogram, missing }) =>
        events.length > 0 && histogram !== undefined ? (
          <Chart label="Volume" data={severityChartData(histogram)} height={140} onZoom={open} />
        ) : (
          <p className="muted">{missing[0]?.message ?? "No recent events."}</p>
        )
      }
    </Panel>
  );
}

function Subscriptions({ type }: { readonly type: string }) {
  const missing = useMissingScope("subscriptions.read");
  const query = useCustomQuery({
    queryKey: ["all subscriptions"],
    queryFn: ({ signal }) => listAllSubscriptions(signal, { includeExpectations: true }),
    enabled: missing === undefined,
  });
  if (missing !== undefined) return null;
  return (
    <Panel flush title="Subscriptions" description="whose filter names this type" query={query}>
      {(all) => (
        <Table
          label="Subscriptions"
          columns={SUBSCRIPTION_COLUMNS}
          rows={all.filter(({ filter, expect }) =>
            [filter, expect?.filter ?? ""].some((each) => namesType(each, type)),
          )}
          rowKey={({ name }) => name}
          rowHref={({ name }) => href("/subscriptions", { name })}
          empty={
            <p className="type-note muted">
              None. A subscription with a broader filter may still get its events.
            </p>
          }
        />
      )}
    </Panel>
  );
}
