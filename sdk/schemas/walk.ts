import type { DescExtension, DescField, DescMessage, Registry } from "@bufbuild/protobuf";
import { hasCustomJsonRepresentation, isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { childPath } from "./path.ts";

/** A JSON object or array. */
export type Container = Record<PropertyKey, unknown>;

type Field = DescField | DescExtension;
/** The type of a field, or of the items of a list or map. */
export type ValueType = Partial<Pick<Field, "scalar" | "enum" | "message">>;

/** A step of a path: the name of a field, or the index or key of an item in a list or map. */
export type Step = string | { readonly item: string | number };

/** The callbacks of {@link walkProtoJson}. `steps` is valid only during the call. */
interface Visitor {
  /** Returns the replacement for a scalar, an enum value, or a message with its own JSON form, such as a Struct. */
  value(type: ValueType, json: unknown, steps: readonly Step[]): unknown;
  /** Called for each key of a map. */
  key?(type: ValueType, key: unknown, steps: readonly Step[]): void;
  /** Called for an object with members that are not fields of its message. */
  unknown?(schema: DescMessage, json: Container, names: readonly string[], steps: readonly Step[]): void;
}

const fieldsByName = new WeakMap<DescMessage, ReadonlyMap<string, DescField>>();

/** Visits a message's JSON, and changes it in place. The JSON need not be valid for the message. */
export function walkProtoJson(
  root: DescMessage,
  rootJson: unknown,
  registry: Registry,
  visitor: Visitor,
): unknown {
  const steps: Step[] = [];
  function visitChild(type: ValueType, parent: Container, step: Step): void {
    const key = keyOf(step);
    steps.push(step);
    parent[key] = type.message
      ? visitMessage(type.message, parent[key])
      : visitor.value(type, parent[key], steps);
    steps.pop();
  }
  function visitField(field: Field, parent: Container, name: string): void {
    if (field.fieldKind !== "list" && field.fieldKind !== "map") return visitChild(field, parent, name);
    const items = parent[name];
    if (!isContainer(items)) return;
    steps.push(name);
    for (const item of Array.isArray(items) ? items.keys() : Object.keys(items)) {
      if (field.fieldKind === "map") visitor.key?.({ scalar: field.mapKey }, item, steps);
      visitChild(field, items, { item });
    }
    steps.pop();
  }
  function visitMessage(schema: DescMessage, json: unknown): unknown {
    const isAny = schema.typeName === "google.protobuf.Any";
    if (!isAny && hasCustomJsonRepresentation(schema))
      return visitor.value(isWrapperDesc(schema) ? schema.fields[0] : { message: schema }, json, steps);
    if (!isContainer(json)) return json;
    const message = isAny ? registry.getMessage(String(json["@type"]).split("/").at(-1)!) : schema;
    if (message === undefined) return json;
    if (isAny && hasCustomJsonRepresentation(message)) {
      if ("value" in json) visitChild({ message }, json, "value");
      return json;
    }
    const fields = fieldsOf(message);
    let unknown: string[] | undefined;
    for (const name of Object.keys(json)) {
      const field = fields.get(name) ?? extensionOf(message, name, registry);
      if (field !== undefined) visitField(field, json, name);
      else if (name !== "@type") (unknown ??= []).push(name);
    }
    if (unknown !== undefined) visitor.unknown?.(message, json, unknown, steps);
    return json;
  }
  return visitMessage(root, rootJson);
}

/** The key of a step in its object or array. */
export function keyOf(step: Step): string | number {
  return typeof step === "string" ? step : step.item;
}

/** Formats steps as a path, such as `data.items[0].price`. */
export function pathOf(steps: readonly Step[]): string {
  return steps.map(keyOf).reduce<string>(childPath, "data");
}

/** Whether a member has the form of an extension's name in ProtoJSON: "[shop.gift_note]". */
export function isExtensionName(name: string): boolean {
  return name.startsWith("[") && name.endsWith("]");
}

function extensionOf(schema: DescMessage, name: string, registry: Registry): DescExtension | undefined {
  const extension = isExtensionName(name) ? registry.getExtension(name.slice(1, -1)) : undefined;
  return extension?.extendee.typeName === schema.typeName ? extension : undefined;
}

function fieldsOf(schema: DescMessage): ReadonlyMap<string, DescField> {
  if (!fieldsByName.has(schema)) {
    const fields = new Map<string, DescField>();
    for (const field of schema.fields) fields.set(field.name, field).set(field.jsonName, field);
    fieldsByName.set(schema, fields);
  }
  return fieldsByName.get(schema)!;
}

/** Whether a value is an object or an array. */
export function isContainer(json: unknown): json is Container {
  return typeof json === "object" && json !== null;
}
