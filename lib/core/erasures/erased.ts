import { type EventSummary, type StoredEvent } from "../event.ts";
import { type Field } from "../filter/tree.ts";

/**
 * Returns what remains of an event once it is erased: its source, id, type, time and tenant, who sent it and when, and its
 * position.
 *
 * @param eraseTime in milliseconds since 1970.
 */
export function toErased(stored: StoredEvent | EventSummary, eraseTime: number): StoredEvent {
  const { id, source, type, time, extensions } = stored.event;
  const { acceptTime, principal, position } = stored;
  return {
    event: {
      id,
      source,
      type,
      time,
      subject: undefined,
      datacontenttype: undefined,
      dataschema: undefined,
      extensions: new Map([...extensions].filter(([name]) => name === "tenant")),
      data: undefined,
    },
    acceptTime,
    principal,
    traceParent: undefined,
    traceState: undefined,
    position,
    eraseTime,
  };
}

/** Whether {@link toErased} keeps a field. An erased event has none of the others. */
export function survivesErasure(field: Field): boolean {
  if (field.kind === "string") return ["id", "source", "type", "principal"].includes(field.name);
  if (field.kind === "extension") return field.name === "tenant";
  return field.kind === "time" || field.kind === "position";
}
