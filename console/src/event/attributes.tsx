import { type ReactNode } from "react";

import { attributeOf, type Event } from "#sdk/index.ts";
import { timeOf } from "../events/rows.ts";
import { equals } from "../filter/conditions.ts";
import { Details } from "../ui/details.tsx";
import { Time } from "../ui/time.tsx";
import { ValueMenu } from "./value-menu.tsx";

const OPTIONAL_ATTRIBUTES = ["subject", "datacontenttype", "dataschema"];

/** An event's CloudEvents attributes, followed by its extensions. */
export function Attributes({ event }: { readonly event: Event }) {
  const { cloudEvent, tags } = event;
  const extensions = Object.keys(cloudEvent?.attributes ?? {})
    .filter((name) => ![...OPTIONAL_ATTRIBUTES, "time", "tags"].includes(name))
    .sort();
  const item = (name: string, field: string, text = attributeOf(cloudEvent, name)): [string, ReactNode] => [
    name,
    text === undefined ? undefined : <Value field={field} text={text} />,
  ];
  const time = (
    <span className="mono" title={event.timeText}>
      <Time value={timeOf(event)} precise />
    </span>
  );
  const tagList = (
    <span className="row wrap tag-list">
      {tags.map((tag, index) => (
        <Value key={index} field="tags" text={tag} />
      ))}
    </span>
  );
  return (
    <Details
      items={[
        ...(["type", "source", "id"] as const).map((name) => item(name, name, cloudEvent?.[name])),
        ["time", event.timeText === "" ? undefined : time],
        ...OPTIONAL_ATTRIBUTES.map((name) => item(name, name)),
        ["tags", tags.length > 0 ? tagList : undefined],
        ...extensions.map((name) => item(name, `ext.${name}`)),
      ]}
    />
  );
}

function Value({ field, text }: { readonly field: string; readonly text: string }) {
  return (
    <ValueMenu field={field} condition={() => equals(field, text)} text={() => text}>
      {text === "" ? '""' : text}
    </ValueMenu>
  );
}
