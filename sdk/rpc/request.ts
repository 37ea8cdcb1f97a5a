import type { DescField, DescMessage, DescOneof } from "@bufbuild/protobuf";
import { expectKeys, findUnknownKey, isObject } from "../checks.ts";
import { findMeant, type Place } from "./misspellings.ts";
import { isTime, normalizeTime } from "./times.ts";

type Members = Record<string, unknown>;

/**
 * Returns the request with a Timestamp for each Date or Temporal time, at any depth, and leaves the original unchanged.
 *
 * Throws a TypeError that names the field for a key that protobuf-es would drop, and for any other time or duration that is
 * not of the form `{ seconds, nanos }`. The error never has a value, which could be a secret.
 */
export function normalizeRequest<T>(schema: DescMessage, request: T, path = "request"): T {
  return normalizeMessage({ schema, value: request, path }) as T;
}

function normalizeMessage(place: Place<DescMessage>): unknown {
  const { schema, path } = place;
  const message = place.value as Members | undefined;
  if (isTime(schema)) return normalizeTime(schema, message, path);
  if (message === undefined || message === null || schema.typeName === "google.protobuf.Struct")
    return message;
  const { keys, nested } = layoutOf(schema);
  const resource = findResource(schema, message["$typeName"]);
  checkPlace(place, resource ? [...keys, ...layoutOf(resource).keys] : keys);
  let result = message;
  for (const member of nested) {
    const key = member.localName;
    const value = message[key] as Members | undefined;
    if (value === undefined || value === null) continue;
    const child = { value, path: `${path}.${key}`, parent: place };
    const normalized =
      member.kind === "oneof"
        ? normalizeOneof({ ...child, schema: member })
        : normalizeField(member, { ...child, schema: member.message! });
    if (normalized !== value) result = replace(schema, result, key, normalized);
  }
  return result;
}

/** The schema of a resource, such as a subscription, that a program passes for the sake of its name. */
function findResource({ typeName, field, file }: DescMessage, given: unknown): DescMessage | undefined {
  if (typeof given !== "string" || given === typeName || given.endsWith("Request") || !field["name"])
    return undefined;
  return [file, ...file.dependencies]
    .flatMap(({ messages }) => messages)
    .find((each) => each.typeName === given);
}

function checkPlace(place: Place, keys: readonly string[]): void {
  if (!isObject(place.value)) throw wrongForm(place);
  const key = findUnknownKey(place.value, keys);
  if (key === undefined) return;
  const meant = findMeant(place, key);
  throw new TypeError(
    `Unknown key "${key}" in ${place.path}. ${meant ? `Did you mean ${meant}?` : expectationOf(place)}`,
  );
}

function wrongForm(place: Place): TypeError {
  return new TypeError(`${place.path} has the wrong form. ${expectationOf(place)}`);
}

function expectationOf({ schema }: Place): string {
  if (schema.kind === "message") return expectKeys(schema.members.map(({ localName }) => localName));
  return `Expected { case, value }, where case is ${schema.fields.map(({ localName }) => localName).join(" or ")}`;
}

interface Layout {
  readonly keys: readonly string[];
  /** The members whose values have keys of their own. */
  readonly nested: readonly (DescField | DescOneof)[];
}

const layouts = new WeakMap<DescMessage, Layout>();

/** Every published event is walked, so this is worked out once for each schema. */
function layoutOf(schema: DescMessage): Layout {
  let layout = layouts.get(schema);
  if (layout === undefined) {
    layout = {
      keys: ["$typeName", "$unknown", ...schema.members.map(({ localName }) => localName)],
      nested: schema.members.filter((member) => member.kind === "oneof" || member.message),
    };
    layouts.set(schema, layout);
  }
  return layout;
}

/** Copies by the schema, because a spread would lose the getters of a class. */
function replace(schema: DescMessage, message: Members, key: string, value: unknown): Members {
  const members = schema.members.map(({ localName }) => [localName, message[localName]]);
  return { ...message, ...Object.fromEntries(members), [key]: value } as Members;
}

const ONEOF_KEYS = ["case", "value"];

function normalizeOneof(place: Place<DescOneof>): unknown {
  const { case: name, value } = place.value as Members;
  checkPlace(place, ONEOF_KEYS);
  const field = place.schema.fields.find(({ localName }) => localName === name);
  if (field === undefined && (name ?? value ?? undefined) !== undefined) throw wrongForm(place);
  if (field?.message === undefined) return place.value;
  const selected = normalizeMessage({
    schema: field.message,
    value,
    path: `${place.path}.value`,
    parent: place.parent,
  });
  return selected === value ? place.value : { case: name, value: selected };
}

function normalizeField({ fieldKind }: DescField, place: Place<DescMessage>): unknown {
  if (fieldKind === "message") return normalizeMessage(place);
  const { schema, path, parent } = place;
  const items = place.value as Members;
  if (fieldKind === "list" && !Array.isArray(items)) throw new TypeError(`${path} must be an array`);
  let copy: Members | undefined;
  for (const key of Object.keys(items)) {
    const item = normalizeMessage({ schema, value: items[key], path: `${path}[${key}]`, parent });
    if (item === items[key]) continue;
    copy ??= Object.assign(Array.isArray(items) ? [] : {}, items);
    copy[key] = item;
  }
  return copy ?? items;
}
