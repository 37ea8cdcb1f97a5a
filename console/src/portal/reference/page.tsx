import "../../event-types/event-types.css";

import { Plus } from "lucide-react";
import { use } from "react";
import { Link } from "wouter";

import { type EventType } from "#sdk/event-types.ts";
import { ListSearch } from "../../admin/list-search.tsx";
import { DownloadButton } from "../../admin/bytes.tsx";
import { FieldTable } from "../../event-types/field-table.tsx";
import { href, useUrlState } from "../../lib/url-state.ts";
import { Badge, EmptyState } from "../../ui/feedback.tsx";
import { Select } from "../../ui/forms/fields.tsx";
import { Page } from "../../ui/page.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { AccountContext, IfWritable } from "../account.tsx";
import { useCatalogue } from "../queries.ts";
import { RequestView } from "../request.tsx";
import { Guide } from "./guide.tsx";

const GUIDE = "Receiving events";

/** How to receive events, and the documentation of each public event type. */
export default function ReferencePage() {
  const [chosen, choose] = useUrlState("type");
  const [query] = useUrlState("query");
  const isFound = ({ type, description }: EventType): boolean =>
    `${type} ${description}`.toLowerCase().includes(query.toLowerCase());
  const link = (type: string) => (
    <Link
      key={type}
      className="nav-item"
      href={href("/reference", { type, query })}
      aria-current={type === chosen ? "page" : undefined}
    >
      {type || GUIDE}
    </Link>
  );
  return (
    <Page title="Reference" description="How to receive events, and what each event type contains.">
      <Loaded query={useCatalogue()}>
        {(types) => (
          <div className="reference">
            <nav aria-label="Topics">
              {link("")}
              <span className="nav-heading">Event types</span>
              <ListSearch param="query" label="Find an event type" placeholder="Find an event type" />
              {types.filter(isFound).map(({ type }) => link(type))}
            </nav>
            <Select
              hideLabel
              label="Topic"
              options={["", ...types.map(({ type }) => type)].map((value) => ({
                value,
                label: value || GUIDE,
              }))}
              value={chosen}
              onChange={choose}
            />
            <article className="stack">
              {chosen === "" ? <Guide /> : <TypeReference type={types.find(({ type }) => type === chosen)} />}
            </article>
          </div>
        )}
      </Loaded>
    </Page>
  );
}

function TypeReference({ type: found }: { readonly type: EventType | undefined }) {
  const { format, template } = use(AccountContext).defaults;
  if (found === undefined) return <EmptyState title="There is no such event type" />;
  const { type, description, schema, example, deprecated } = found;
  const download = (
    <DownloadButton bytes={new TextEncoder().encode(schema)} fileName={`${type}.schema.json`} />
  );
  return (
    <>
      <div className="row wrap section-heading">
        <h2>{type}</h2>
        {deprecated && <Badge tone="warning">Deprecated</Badge>}
        <span className="grow" />
        <div className="row">
          <Link className="button button-default" href={href("/events", { type })}>
            View events
          </Link>
          <IfWritable>
            <Link className="button button-default" href={href("/edit", { type })}>
              <Plus />
              Add endpoint
            </Link>
          </IfWritable>
        </div>
      </div>
      {description !== "" && <p className="type-description">{description}</p>}
      {schema !== "" && (
        <Panel flush title="Fields of data" description="From its JSON Schema" actions={download}>
          <FieldTable schema={schema} />
        </Panel>
      )}
      {example !== "" && (
        <Panel title="Example request">
          <RequestView key={type} format={format} template={template} sample={{ eventType: type }} />
        </Panel>
      )}
    </>
  );
}
