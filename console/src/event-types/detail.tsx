import { useQuery } from "@connectrpc/connect-query";
import { Braces, ListFilter, Pencil } from "lucide-react";
import { useLocation } from "wouter";

import { type EventType, EventTypeService } from "#sdk/event-types.ts";
import { SearchService, Summary } from "#sdk/index.ts";
import { DetailPage } from "../admin/navigation.tsx";
import { toIso } from "../admin/values.tsx";
import { isNotFound } from "../api/errors.ts";
import { and, equals } from "../filter/conditions.ts";
import { plural } from "../lib/format.ts";
import { href, setParams, useUrlState } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Chart } from "../ui/chart.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { EmptyState } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { severityChartData } from "../ui/severity.tsx";
import { FieldTable } from "./field-table.tsx";
import { TypeLabels } from "./labels.tsx";
import { Receivers } from "./receivers.tsx";

const SCHEMA_VIEWS = [
  { value: "", label: "Fields" },
  { value: "json", label: "JSON" },
];

const edit = (): void => setParams({ edit: "1" });

/** One event type: its schema, example, volume and subscriptions. */
export function TypeDetail({ name }: { readonly name: string }) {
  const [, navigate] = useLocation();
  const query = useQuery(EventTypeService.method.getEventType, { name });
  const type = query.data?.eventType;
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
  const describe = isNotFound(query.error) && (
    <Button variant="primary" icon={Pencil} scope="types.write" onClick={edit}>
      Describe it
    </Button>
  );
  return (
    <DetailPage
      title={type?.type ?? "Event type"}
      parent={{ label: "Event types", href: "/event-types" }}
      status={type && <TypeLabels type={type} />}
      actions={actions ?? describe}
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
          <Receivers type={type} />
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
