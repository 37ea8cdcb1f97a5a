import { readJsonArray, readJsonObject } from "../encoding/json.ts";
import { type StoredEvent } from "../event.ts";
import { type Field, type Segment } from "../filter/tree.ts";
import { type Payload, readPayload } from "../payload/read.ts";
import { severityNameOf, storedSeverityOf } from "../search/severity.ts";
import { tagsOf } from "../search/tags.ts";

/** An event to send to a webhook. A test event or an example was never stored, so it has only `event`. */
export type OutgoingEvent = Pick<StoredEvent, "event"> & Partial<StoredEvent>;

/** A value in a payload, as the producer wrote it. Its children are read when a path first leads through it. */
interface Node {
  readonly json: string;
  children?: ReadonlyMap<Segment, Node>;
}

/** Returns a function that gives a field of the event as JSON text: "null" if the event does not have it. */
export function readFields(outgoing: OutgoingEvent): (field: Field) => string {
  const { event, acceptTime, position, principal } = outgoing;
  let payload: Node | undefined;
  return (field) => {
    switch (field.kind) {
      case "string":
        return toJson(field.name === "principal" ? principal || undefined : event[field.name]);
      case "extension":
        return toJson(event.extensions.get(field.name));
      case "time":
        if (field.name === "time") return toJson(event.time?.text);
        return toJson(acceptTime === undefined ? undefined : new Date(acceptTime));
      case "severity":
        return toJson(severityNameOf(storedSeverityOf(outgoing)));
      case "tags":
        return toJson(tagsOf(event));
      case "position":
        return String(position?.[field.name] ?? null);
      case "data":
        payload ??= rootOf(readPayload(event));
        return field.path.reduce<Node | undefined>(childOf, payload)?.json ?? "null";
    }
  };
}

function toJson(value: unknown): string {
  return JSON.stringify(value ?? null);
}

/** Paths reach into the JSON in a form, but the whole form is only its fields, or it would have that JSON twice. */
function rootOf(payload: Payload | undefined): Node {
  return payload?.kind === "form" && payload.fields !== undefined
    ? { json: payload.fields, children: childrenOf(payload.json) }
    : { json: payloadJson(payload) };
}

/** Unlike a filter, a template passes on what PostgreSQL cannot hold, as it was written. */
function payloadJson(payload: Payload | undefined): string {
  if (payload === undefined) return "null";
  switch (payload.kind) {
    case "json":
      return payload.text.trim();
    case "form":
      return payload.json;
    case "text":
      return toJson(payload.text);
    case "unreadable":
      if (payload.reason === "limits") return payload.text!.trim();
      return toJson(payload.reason === "nul" ? payload.text : undefined);
  }
}

function childOf(node: Node | undefined, segment: Segment): Node | undefined {
  if (node === undefined) return undefined;
  node.children ??= childrenOf(node.json);
  return node.children.get(segment);
}

/** Of members with the same name the last one counts, as in a filter. */
function childrenOf(json: string): ReadonlyMap<Segment, Node> {
  const items = json.startsWith("[") ? readJsonArray(json) : readJsonObject(json);
  const children = new Map<Segment, Node>();
  if (!items.ok) return children;
  for (const [index, item] of items.value.entries())
    children.set("name" in item ? (item.name as string) : index, { json: json.slice(item.start, item.end) });
  return children;
}
