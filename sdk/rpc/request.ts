import type { DescField, DescMessage, DescMethod, DescOneof } from "@bufbuild/protobuf";
import type { LoggerOptions } from "../logger.ts";
import { findUnknownKeys, type Ignored, reportIgnored } from "./unknown-keys.ts";
import type { Place } from "./misspellings.ts";
import { isTime, normalizeTime } from "./times.ts";

type Members = Record<string, unknown>;

/**
 * Returns the request with a Timestamp for each Date, at any depth, and leaves the original unchanged. Warns of each key
 * that protobuf-es would drop.
 *
 * Throws a TypeError that names the field if any other time or duration is not of the form `{ seconds, nanos }`, or if
 * ignoring an unknown key could make the call do more than its author meant.
 */
export function normalizeRequest<T>(
  { localName, input }: Pick<DescMethod, "localName" | "input">,
  request: T,
  options: LoggerOptions,
  path = "request",
): T {
  const ignored: Ignored[] = [];
  const result = normalizeMessage({ schema: input, value: request, path }, ignored);
  reportIgnored(localName, ignored, options);
  return result as T;
}

/** An erasure's own field `dryRun` says that it only counts, and such an erasure can be cancelled like any other. */
const ERASURE = "weir.admin.v1.Erasure";

function normalizeMessage(place: Place<DescMessage>, ignored: Ignored[]): unknown {
  const { schema, path } = place;
  const message = place.value as Members | undefined;
  if (isTime(schema)) return normalizeTime(schema, message, path);
  if (message === undefined || message === null || schema.typeName === "google.protobuf.Struct")
    return message;
  const { keys, nested } = layoutOf(schema);
  // A program may pass a resource, such as a subscription, for the sake of its name. Its other keys are no mistake.
  const type = (message["$typeName"] ?? schema.typeName) as string;
  const isResource = type !== schema.typeName && keys.includes("name") && !type.endsWith("Request");
  if (!isResource) findUnknownKeys(place, keys, ignored);
  else
    for (const key of Object.keys(message))
      if (!keys.includes(key) && !(key === "dryRun" && type === ERASURE))
        ignored.push({ place, key, isBesideResource: true });
  let result = message;
  for (const member of nested) {
    const key = member.localName;
    const value = message[key] as Members | undefined;
    if (value === undefined || value === null) continue;
    const normalized =
      member.kind === "oneof"
        ? normalizeOneof({ schema: member, value, path: `${path}.${key}`, parent: place }, ignored)
        : normalizeField(
            member,
            { schema: member.message!, value, path: `${path}.${key}`, parent: place },
            ignored,
          );
    if (normalized !== value) result = replace(schema, result, key, normalized);
  }
  return result;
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

function normalizeOneof(place: Place<DescOneof>, ignored: Ignored[]): unknown {
  const { case: name, value } = place.value as Members;
  findUnknownKeys(place, ONEOF_KEYS, ignored);
  const field = place.schema.fields.find(({ localName }) => localName === name);
  if (field === undefined && (name ?? value ?? undefined) !== undefined) ignored.push({ place });
  if (field?.message === undefined) return place.value;
  const selected = normalizeMessage(
    { schema: field.message, value, path: `${place.path}.value`, parent: place.parent },
    ignored,
  );
  return selected === value ? place.value : { case: name, value: selected };
}

function normalizeField({ fieldKind }: DescField, place: Place<DescMessage>, ignored: Ignored[]): unknown {
  if (fieldKind === "message") return normalizeMessage(place, ignored);
  const { schema, path, parent } = place;
  const items = place.value as Members;
  if (fieldKind === "list" && !Array.isArray(items)) throw new TypeError(`${path} must be an array`);
  let copy: Members | undefined;
  for (const key of Object.keys(items)) {
    const item = normalizeMessage({ schema, value: items[key], path: `${path}[${key}]`, parent }, ignored);
    if (item === items[key]) continue;
    copy ??= Object.assign(Array.isArray(items) ? [] : {}, items);
    copy[key] = item;
  }
  return copy ?? items;
}
