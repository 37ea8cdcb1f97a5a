import { type StoredEvent } from "../event.ts";
import { textOf } from "../filter/evaluate.ts";
import { nearest } from "../filter/suggest.ts";
import { type StringField } from "../filter/tree.ts";
import { quote } from "../violations.ts";

// A pull subscription with `fair_by` divides its deliveries into groups, which take turns.

const ATTRIBUTES: readonly string[] = [
  "source",
  "type",
  "subject",
  "id",
  "dataschema",
  "datacontenttype",
  "principal",
] satisfies StringField["name"][];
const EXTENSION_PREFIX = "ext.";
/** An extension cannot have the name of an attribute of CloudEvents, so no event would have a group. */
const RESERVED_NAME = /^(?:source|type|subject|id|dataschema|datacontenttype|time|specversion|data)$/;
const EXTENSION_NAME = /^[a-z0-9]{1,255}$/;

/**
 * The value that decides an event's group, as a filter reads it, or undefined if the event lacks the field.
 *
 * @param fairBy a field that {@link checkFairBy} accepts.
 */
export function groupOf(stored: StoredEvent, fairBy: string): string | undefined {
  return textOf(
    { stored },
    fairBy.startsWith(EXTENSION_PREFIX)
      ? { kind: "extension", name: fairBy.slice(EXTENSION_PREFIX.length) }
      : { kind: "string", name: fairBy as StringField["name"] },
  );
}

/** Returns why deliveries cannot be grouped by this field and what to use instead, or undefined if they can. */
export function checkFairBy(fairBy: string): string | undefined {
  if (ATTRIBUTES.includes(fairBy)) return undefined;
  if (/^data(?:$|[.[])/.test(fairBy))
    return "Deliveries cannot be grouped by the payload. Publish the value as an extension, and use that, such as ext.tenant.";
  const isExtension = fairBy.startsWith(EXTENSION_PREFIX);
  const name = isExtension ? fairBy.slice(EXTENSION_PREFIX.length) : fairBy;
  if (isExtension && !EXTENSION_NAME.test(name))
    return "Give one extension, whose name has only lower-case letters a–z and digits, such as ext.tenant.";
  if (isExtension && !RESERVED_NAME.test(name)) return undefined;
  const suggestion = nearest(name, ATTRIBUTES);
  const question = suggestion === undefined ? "" : ` Did you mean ${suggestion}?`;
  return `Deliveries cannot be grouped by ${quote(fairBy)}.${question} Use an extension, such as ext.tenant, or one of ${ATTRIBUTES.join(", ")}.`;
}
