import {
  type DescField,
  type DescMessage,
  fromJson,
  getOption,
  type JsonObject,
  type JsonValue,
  toJson,
} from "@bufbuild/protobuf";
import { DurationSchema } from "@bufbuild/protobuf/wkt";

import { urlHasToken } from "../../../lib/frontend/deliveries/urls.ts";
import { expandLists } from "../../../lib/frontend/search/filter-text.ts";
import { field_behavior, FieldBehavior, stored_with } from "../../../sdk/gen/weir/v1/options_pb.ts";
import {
  Signature,
  type Subscription,
  SubscriptionSchema,
} from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { formatDuration } from "../../command/duration.ts";

// The settings of a subscription, derived from its message, so that a new field needs no change to `export` and `apply`.

/** The names of nested fields, as in the proto file, and then a map's key or a list's index. */
export type Path = readonly string[];

/** A value that a user can write: a field that is not a group of others, or one entry of a map. */
export interface Setting {
  readonly path: Path;
  readonly field: DescField;
  /** As a file has it. */
  readonly value: JsonValue;
  /** Weir does not return it, or only its origin. */
  readonly isSecret: boolean;
}

/** The one field that is secret or not by the user's choice, and the field with that choice. */
export const WEBHOOK_URL: Path = ["webhook", "url"];
export const SECRET_URL: Path = ["webhook", "secret_url"];
/** The signing secret, which is a field of CreateSubscriptionRequest. */
export const SIGNING_SECRET: Path = ["secret"];
/** The secret of an extra signature, which is a signing secret too. */
export const EXTRA_SECRET: Path = ["webhook", "extra_signature", "secret"];
/** A field of CreateSubscriptionRequest, which Weir does not return. */
export const START_TIME = "start_time";

const IDENTITY: readonly DescField[] = [SubscriptionSchema.field.name, SubscriptionSchema.field.etag];

/** A path as messages show it. */
export function formatPath(path: Path): string {
  return path.join(".");
}

export function includesPath(paths: readonly Path[], path: Path): boolean {
  return paths.some((each) => formatPath(each) === formatPath(path));
}

/** The fields of a message that a user can write. */
export function writableFields(message: DescMessage): DescField[] {
  return message.fields.filter((field) => !hasBehavior(field, "OUTPUT_ONLY") && !IDENTITY.includes(field));
}

/** `getOption` decodes the option at every call, and each entry of a file asks hundreds of times. */
const behaviors = new Map<DescField, FieldBehavior>();

export function hasBehavior(field: DescField, behavior: keyof typeof FieldBehavior): boolean {
  return (
    behaviors.getOrInsertComputed(field, () => getOption(field, field_behavior)) === FieldBehavior[behavior]
  );
}

export function isDuration({ message }: DescField): boolean {
  return message?.typeName === DurationSchema.typeName;
}

/** The lower-case names of an enum field's values, and their names in the API. The first is the default. */
export function choicesIn(field: DescField): Map<string, string> {
  const values = field.enum?.values.filter(({ number }) => number > 0) ?? [];
  return new Map(values.map(({ localName, name }) => [localName.toLowerCase(), name]));
}

/** An update mask with every setting that this version knows. Unlike "*", it leaves those of a newer server alone. */
export function maskFor(wanted: Subscription): string[] {
  const pathsOf = (field: DescField): string[] =>
    isGroup(field)
      ? writableFields(field.message!).flatMap((inner) =>
          pathsOf(inner).map((path) => `${field.name}.${path}`),
        )
      : [field.name];
  return writableFields(SubscriptionSchema)
    .filter(({ oneof, localName }) => oneof === undefined || localName === wanted.destination.case)
    .flatMap(pathsOf);
}

/** The settings that are set, by formatted path. They include the secrets that a response leaves empty. */
export function settingsOf(subscription: Subscription): Map<string, Setting> {
  const { destination } = subscription;
  // A response also sets secret_url for a URL that it has shortened, although that is not the subscription's setting.
  const isUrlShortened = includesPath(shortenedPathsOf(subscription), WEBHOOK_URL);
  const hasSecretUrl =
    destination.case === "webhook" && destination.value.secretUrl === true && !isUrlShortened;
  const settings = new Map<string, Setting>();

  function add(path: Path, field: DescField, json: JsonValue): void {
    const isSecret = hasBehavior(field, "INPUT_ONLY") || (hasSecretUrl && includesPath([WEBHOOK_URL], path));
    settings.set(formatPath(path), { path, field, value: toFileValue(field, json), isSecret });
  }

  function addAll(message: DescMessage, json: JsonObject, parent: Path): void {
    for (const field of writableFields(message)) {
      const path = [...parent, field.name];
      const value = json[field.name];
      // A response leaves out a field that is false, even if the request has set it.
      if (value === undefined || value === false) {
        if (isLeftEmpty(field, json)) add(path, field, "");
      } else if (isGroup(field)) addAll(field.message!, value as JsonObject, path);
      else if (field.fieldKind !== "map") add(path, field, value);
      else for (const [key, each] of Object.entries(value as JsonObject)) add([...path, key], field, each);
    }
  }

  addAll(SubscriptionSchema, toProtoJson(subscription), []);
  if (isUrlShortened) settings.delete(formatPath(SECRET_URL));
  return settings;
}

/** Whether a setting is a filter that Weir would save as the stored one, with OR in place of its lists. */
export function isSameFilter(given: Setting, stored: Setting): boolean {
  return given.field.name === "filter" && expandLists(given.value as string) === stored.value;
}

/** The URLs of which Weir has returned only the origin, because the token may not change subscriptions. */
export function shortenedPathsOf({ destination }: Subscription): Path[] {
  if (destination.case !== "webhook") return [];
  return destination.value.shortenedFields.map((field) => ["webhook", ...field.split(".")]);
}

/** Returns a copy of a subscription with other values for some of its text settings. */
export function withValues(
  subscription: Subscription,
  values: readonly (readonly [Path, JsonValue])[],
): Subscription {
  const json = toProtoJson(subscription);
  for (const [path, value] of values) setAt(json, path, value);
  return fromJson(SubscriptionSchema, json);
}

/** Returns a copy of a subscription in which some settings are as in another one: with its value, or absent. */
export function withSettingsOf(
  subscription: Subscription,
  other: Subscription,
  paths: readonly Path[],
): Subscription {
  const json = toProtoJson(subscription);
  const source = toProtoJson(other);
  for (const path of paths) {
    const value = getAt(source, path);
    if (value !== undefined) setAt(json, path, value);
    else delete (getAt(json, path.slice(0, -1)) as JsonObject | undefined)?.[path.at(-1)!];
  }
  return fromJson(SubscriptionSchema, json);
}

function getAt(object: JsonObject, path: Path): JsonValue | undefined {
  return path.reduce<JsonValue | undefined>(
    (parent, key) => (parent as JsonObject | undefined)?.[key],
    object,
  );
}

/** Sets a nested member, and adds the objects on the way. */
export function setAt(object: JsonObject, path: Path, value: JsonValue): void {
  path.slice(0, -1).reduce((parent, key) => (parent[key] ??= {}) as JsonObject, object)[path.at(-1)!] = value;
}

/** Whether a subscription from Weir signs with a secret that its receiver must have too. */
export function hasSigningSecret({ destination }: Subscription): boolean {
  return destination.case === "webhook" && destination.value.signature === Signature.HMAC;
}

export function isUrl({ name }: DescField): boolean {
  return /(^|_)url$/.test(name);
}

/** The origin of a URL, and nothing of any other text. */
export function standInFor({ field, value }: Setting): string {
  return (isUrl(field) && URL.parse(value as string)?.origin) || "";
}

/** Whether a setting is a URL that seems to have a credential in it, although nobody has marked it as secret. */
export function hasToken({ field, value }: Setting): boolean {
  return isUrl(field) && typeof value === "string" && urlHasToken(value);
}

function isGroup(field: DescField): boolean {
  return field.fieldKind === "message" && !field.message.typeName.startsWith("google.protobuf.");
}

function isLeftEmpty(field: DescField, parent: JsonObject): boolean {
  if (!hasBehavior(field, "INPUT_ONLY") || field.fieldKind !== "scalar") return false;
  const companion = getOption(field, stored_with);
  return companion === "" || companion in parent;
}

function toProtoJson(subscription: Subscription): JsonObject {
  return toJson(SubscriptionSchema, subscription, { useProtoFieldName: true }) as JsonObject;
}

function toFileValue(field: DescField, json: JsonValue): JsonValue {
  if (Array.isArray(json)) return json.map((each) => toFileValue(field, each));
  if (isDuration(field)) return formatDuration(fromJson(DurationSchema, json));
  return [...choicesIn(field)].find(([, name]) => name === json)?.[0] ?? json;
}
