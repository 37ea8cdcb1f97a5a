import { hash } from "node:crypto";

import { type CloudEvent } from "#core/event.ts";
import { type Condition, type Segment } from "#core/filter/tree.ts";
import { type SearchablePayload } from "#core/search/searchable.ts";
import { severityOf } from "#core/search/severity.ts";
import { tagsOf } from "#core/search/tags.ts";
import { ANY_ELEMENT, MAX_PATH, MAX_TERMS_BYTES } from "#core/search/terms.ts";

/** The shape that says nothing of its events: those from before migration 0036 or of a worker of before, and those with very large JSON. */
export const UNKNOWN_SHAPE = 0n;

/** The attributes whose values are part of the shape. */
const SHAPE_ATTRIBUTES = ["type", "dataschema", "datacontenttype"] as const;

/**
 * What an event is without its values: its type, schema and media type, which attributes it has, and which paths its payload has, up to {@link MAX_PATH}
 * segments, with any element of an array as good as another, and without what {@link isFieldName} refuses.
 *
 * One event is asked for all of its shape (sieve.ts), so the hash is one that no producer can aim at another's: 64 bits of SHA-256. A shape may
 * come to tell more only where the stored ones are made unknown. Never throws.
 *
 * @param payload `searchablePayload` of the event.
 */
export function shapeOf(event: CloudEvent, payload: SearchablePayload | undefined): bigint {
  const { subject, time, extensions } = event;
  // A megabyte of names took a quarter of a second.
  if (payload?.form === "json" && event.data!.bytes.byteLength > MAX_TERMS_BYTES) return UNKNOWN_SHAPE;
  let text = "";
  for (const name of SHAPE_ATTRIBUTES) text += event[name] === undefined ? "-" : lengthPrefixed(event[name]);
  for (const value of [subject, time, severityOf(event), tagsOf(event)[0]])
    text += value === undefined ? "-" : "+";
  for (const name of [...extensions.keys()].toSorted()) text += lengthPrefixed(name);
  if (payload?.form === "json") text += `(${pathsOf([payload.root], MAX_PATH)})`;
  return BigInt.asIntN(64, BigInt(`0x${hash("sha256", text).slice(0, 16)}`));
}

/** Whether a condition is true of all events of a shape or of none, and not of every shape alike. */
export function isDecidedByShape(condition: Condition): boolean {
  if (condition.kind === "text") return false;
  const { field } = condition;
  if (field.kind === "string" && SHAPE_ATTRIBUTES.some((name) => name === field.name)) return true;
  if (condition.kind !== "present") return false;
  switch (field.kind) {
    case "data":
      return (
        field.path.length <= MAX_PATH &&
        field.path.every((segment) => typeof segment !== "number" && isInShape(segment))
      );
    case "string":
      return field.name === "subject";
    case "time":
      return field.name === "time";
    default:
      return field.kind !== "position";
  }
}

/** A condition that the shape tells, and that every event fulfils of which this one is true: it has the field, or what that lies in. */
export function impliedShapeCondition(condition: Condition): Condition | undefined {
  if (condition.kind === "text") return undefined;
  const { field } = condition;
  if (field.kind === "data") {
    const end = field.path.findIndex((segment) => !isInShape(segment));
    const path = field.path
      .slice(0, end < 0 ? MAX_PATH : Math.min(end, MAX_PATH))
      .map((segment) => (typeof segment === "number" ? ANY_ELEMENT : segment));
    return path.length === 0 ? undefined : { kind: "present", field: { kind: "data", path } };
  }
  // An event without a time is compared by when it was received.
  const present = { kind: "present", field } as const;
  return field.kind !== "time" && isDecidedByShape(present) ? present : undefined;
}

function isInShape(segment: Segment): boolean {
  return typeof segment !== "string" || isFieldName(segment);
}

/** It begins with a digit or has four, or is an address or a path. */
const MAP_KEY = /^\d|^(?:\D*\d){4}|.[@/]/;

/** Whether a member's name counts for the shape. The keys of a map by id or date would give each event a shape of its own. */
function isFieldName(name: string): boolean {
  return !MAP_KEY.test(name);
}

function lengthPrefixed(text: string): string {
  return `${text.length}:${text}`;
}

/** The paths that any of some values has, as a text that no other paths give. */
function pathsOf(values: readonly unknown[], depth: number): string {
  if (depth === 0 || !values.some(isContainer)) return "";
  const elements: unknown[] = [];
  const members = new Map<string, unknown[]>();
  for (const value of values) {
    if (Array.isArray(value)) for (const element of value) elements.push(element);
    else if (isContainer(value)) {
      for (const name of Object.keys(value)) {
        const named = members.get(name);
        if (named !== undefined) named.push(value[name]);
        else if (isFieldName(name)) members.set(name, [value[name]]);
      }
    }
  }
  let text = elements.length > 0 ? `[${pathsOf(elements, depth - 1)}]` : "";
  for (const name of [...members.keys()].toSorted())
    text += `${lengthPrefixed(name)}${pathsOf(members.get(name)!, depth - 1)};`;
  return text;
}

function isContainer(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}
