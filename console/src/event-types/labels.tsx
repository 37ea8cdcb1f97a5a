import { type EventType, formatEventTypeName } from "#sdk/event-types.ts";
import { href } from "../lib/url-state.ts";
import { Badge } from "../ui/feedback.tsx";

/** The address of a type's page. */
export function typeHref(type: string): string {
  return href("/event-types", { name: formatEventTypeName(type) });
}

/** Says whether a type has a schema, is public or is deprecated. */
export function TypeLabels({ type }: { readonly type: EventType }) {
  return (
    <span className="row">
      {type.schema !== "" && <Badge>Schema</Badge>}
      {type.public && <Badge tone="info">Public</Badge>}
      {type.deprecated && <Badge tone="warning">Deprecated</Badge>}
    </span>
  );
}
