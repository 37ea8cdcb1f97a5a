import { hash } from "node:crypto";

import { type CloudEvent } from "#core/event.ts";
import { type Condition, type Field, type Segment } from "#core/filter/tree.ts";
import { type Payload } from "#core/payload/read.ts";
import { severityOf } from "#core/search/severity.ts";
import { tagsOf } from "#core/search/tags.ts";
import { ANY_ELEMENT, MAX_PATH, MAX_TERMS_BYTES } from "#core/search/terms.ts";

/** The shape that reveals nothing. Used for rows that were stored without one, and for very large JSON payloads. */
export const UNKNOWN_SHAPE = 0n;

/** The attributes whose values are part of the shape. */
const SHAPE_ATTRIBUTES = ["type", "dataschema", "datacontenttype"] as const;

/**
 * Hashes an event's structure: its type, schema and media type, which attributes it has, and its payload's paths. Paths
 * are cut at {@link MAX_PATH} segments, treat all array elements alike, and omit names that {@link isFieldName}
 * rejects. Never throws.
 *
 * One event stands in for all events of its shape (prefilter.ts), so a producer must not be able to collide with
 * another's shape. The hash is therefore 64 bits of SHA-256. Adding information to the shape requires resetting all
 * stored shapes to unknown.
 *
 * @param payload The event's `readPayload`.
 */
export function shapeOf(event: CloudEvent, payload: Payload | undefined): bigint {
  const { subject, time, extensions } = event;
  const hasPaths = payload !== undefined && "root" in payload;
  // Hashing a megabyte of names would take about 250 ms.
  if (hasPaths && event.data!.bytes.byteLength > MAX_TERMS_BYTES) return UNKNOWN_SHAPE;
  let text = "";
  for (const name of SHAPE_ATTRIBUTES) text += event[name] === undefined ? "-" : lengthPrefixed(event[name]);
  for (const value of [subject, time, severityOf(event), tagsOf(event)[0]])
    text += value === undefined ? "-" : "+";
  for (const name of [...extensions.keys()].toSorted()) text += lengthPrefixed(name);
  if (hasPaths) text += `(${pathsOf([payload.root], MAX_PATH)})`;
  // A row that filters read from its copy never stands in for one that they read as it is.
  if (hasPaths && !payload.isVerbatim) text += "~";
  return hashOf(text);
}

/** Most installations have few shapes, and a lookup costs a fifth of a hash. */
const knownShapes = new Map<string, bigint>();
const MAX_KNOWN_SHAPES = 1_000;
const MAX_KNOWN_LENGTH = 2_048;

function hashOf(text: string): bigint {
  let shape = knownShapes.get(text);
  if (shape !== undefined) return shape;
  shape = hash("sha256", text, "buffer").readBigInt64BE();
  if (knownShapes.size === MAX_KNOWN_SHAPES) knownShapes.clear();
  if (text.length <= MAX_KNOWN_LENGTH) knownShapes.set(text, shape);
  return shape;
}

/** Whether the shape alone decides a condition. Conditions that hold for every event do not count. */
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
    case "extension":
    case "severity":
    case "tags":
      return true;
    case "position":
      return false;
  }
}

/**
 * A condition that the given one implies and the shape decides: that the field, or one of its ancestors, is present.
 */
export function impliedShapeCondition(condition: Condition): Condition | undefined {
  switch (condition.kind) {
    case "compare":
    case "glob":
    case "numeric":
    case "present":
      return presenceInShape(condition.field);
    case "text":
      return undefined;
  }
}

function presenceInShape(field: Field): Condition | undefined {
  if (field.kind === "data") {
    const end = field.path.findIndex((segment) => !isInShape(segment));
    const path = field.path
      .slice(0, end < 0 ? MAX_PATH : Math.min(end, MAX_PATH))
      .map((segment) => (typeof segment === "number" ? ANY_ELEMENT : segment));
    return path.length === 0 ? undefined : { kind: "present", field: { kind: "data", path } };
  }
  // Time comparisons fall back to the receive time, so they do not imply that `time` is present.
  const present = { kind: "present", field } as const;
  return field.kind !== "time" && isDecidedByShape(present) ? present : undefined;
}

function isInShape(segment: Segment): boolean {
  return typeof segment !== "string" || isFieldName(segment);
}

/** Matches names that start with a digit, contain four digits, or look like an email address or a path. */
const MAP_KEY = /^\d|^(?:\D*\d){4}|.[@/]/;

/**
 * Whether a member name is part of the shape. The keys of a map by id or date are not: they would give every event its
 * own shape.
 */
function isFieldName(name: string): boolean {
  return !MAP_KEY.test(name);
}

function lengthPrefixed(text: string): string {
  return `${text.length}:${text}`;
}

/** Encodes the union of the values' paths as an unambiguous string. */
function pathsOf(values: readonly unknown[], depth: number): string {
  if (depth === 0 || !values.some(isContainer)) return "";
  if (values.length === 1 && !Array.isArray(values[0])) return pathsOfObject(values[0] as Container, depth);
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

/** {@link pathsOf} for a single object, which needs no union. */
function pathsOfObject(object: Container, depth: number): string {
  let text = "";
  for (const name of Object.keys(object).toSorted()) {
    if (!isFieldName(name)) continue;
    const member = object[name];
    text += `${lengthPrefixed(name)}${isContainer(member) ? pathsOf([member], depth - 1) : ""};`;
  }
  return text;
}

type Container = Readonly<Record<string, unknown>>;

function isContainer(value: unknown): value is Container {
  return typeof value === "object" && value !== null;
}
