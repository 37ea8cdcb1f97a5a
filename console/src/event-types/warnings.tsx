import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";

import { EventTypeService, formatEventTypeName } from "#sdk/event-types.ts";
import { type Event } from "#sdk/index.ts";
import { messageOf } from "../api/errors.ts";
import { and, equals } from "../filter/conditions.ts";
import { Notice } from "../ui/feedback.tsx";
import { typeHref } from "./labels.tsx";

/** Warns if a stored event does not match the schema of its type, or the type is deprecated. */
export function TypeWarnings({ event: { cloudEvent, position } }: { readonly event: Event }) {
  const { type, id } = cloudEvent!;
  const name = formatEventTypeName(type);
  const described = useQuery(EventTypeService.method.getEventType, { name }).data?.eventType;
  const check = useQuery(
    EventTypeService.method.checkEvents,
    {
      name,
      filter: and(equals("id", id), `partition = ${position?.partition}`, `offset = ${position?.offset}`),
    },
    { enabled: Boolean(described?.schema) },
  );
  const errors = check.data?.examples[0]?.errors ?? [];
  const link = (text: string) => <Link href={typeHref(type)}>{text}</Link>;
  return (
    <>
      {described?.deprecated && (
        <Notice tone="warning">The {link("type of this event")} is deprecated.</Notice>
      )}
      {check.error && (
        <Notice tone="neutral">The data was not checked against its schema. {messageOf(check.error)}</Notice>
      )}
      {errors.length > 0 && (
        <Notice tone="warning">
          <strong>The data does not match the {link("schema of its type")}.</strong>
          {errors.map((error) => (
            <div key={error}>{error}</div>
          ))}
        </Notice>
      )}
    </>
  );
}
