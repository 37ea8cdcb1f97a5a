import {
  create,
  type DescField,
  type DescMessage,
  getExtension,
  isMessage,
  type Message,
  type Registry,
  ScalarType,
} from "@bufbuild/protobuf";
import {
  type Any,
  AnySchema,
  anyUnpack,
  hasCustomJsonRepresentation,
  isWrapperDesc,
} from "@bufbuild/protobuf/wkt";
import { childPath, classOf } from "./path.ts";
import { hasOnlyPrivateState } from "./private-state.ts";

interface Context {
  readonly losses: string[];
  readonly registry: Registry;
}

/**
 * Throws for what `create` and `toJson` would silently misread: they make 1970 of a Date, and an empty list of a Set.
 * Adds a sentence to `losses` for each member that they leave out. They check the types of scalars themselves.
 */
export function checkInit(schema: DescMessage, init: unknown, path: string, context: Context): void {
  if (schema.typeName === "google.protobuf.Timestamp" && classOf(init) !== "Object")
    throw new Error(`${path}: expected a Timestamp, got ${classOf(init)}. Use timestampFromDate.`);
  for (const [key, value] of entriesOf(init, "Object", path)) {
    if (key === "$typeName" && value !== schema.typeName)
      throw new Error(`${path}: expected ${schema.typeName}, got ${String(value)}`);
    if (key === "$typeName" || key === "$unknown" || value === undefined || value === null) continue;
    const member = schema.members.find(({ localName }) => localName === key);
    const at = childPath(path, key);
    if (member === undefined) {
      context.losses.push(`${at} is left out, because ${schema.typeName} has no such member.`);
    } else if (member.kind === "oneof") {
      const selected = value as { readonly case?: unknown; readonly value?: unknown };
      const field = member.fields.find(({ localName }) => localName === selected.case);
      if (field !== undefined) checkValue(field, selected.value, `${at}.value`, context);
      else if (entriesOf(value, "Object", at).some(([, each]) => each !== undefined))
        throw new Error(
          `${at}: expected { case, value }, where case is ${member.fields.map(({ localName }) => localName).join(" or ")}`,
        );
    } else if (member.fieldKind === "list" || member.fieldKind === "map") {
      for (const [index, item] of itemsOf(value, member.fieldKind === "list" ? "Array" : "Object", at))
        checkValue(member, item, childPath(at, index), context);
    } else {
      checkValue(member, value, at, context);
    }
  }
  checkEncodedParts(schema, init as Message, path, context);
}

/** A message holds its extensions and the content of an `Any` as bytes, of which `toJson` writes only the fields that it knows. */
function checkEncodedParts(schema: DescMessage, init: Message, path: string, context: Context): void {
  const { losses, registry } = context;
  for (const number of new Set(init.$unknown?.map(({ no }) => no))) {
    const extension = registry.getExtensionFor(schema, number);
    if (extension === undefined || !isMessage(init)) {
      losses.push(
        `Field ${number} of ${path} is left out, because ${schema.typeName} has no such field. If it is an extension, add it to the option registry.`,
      );
    } else if (extension.message !== undefined) {
      for (const value of [getExtension(init, extension)].flat())
        if (isMessage(value))
          checkInit(extension.message, value, childPath(path, extension.jsonName), context);
    }
  }
  const packed =
    schema.typeName === "google.protobuf.Any" && anyUnpack(create(AnySchema, init as Any), registry);
  if (!packed) return;
  const type = registry.getMessage(packed.$typeName)!;
  if (!hasCustomJsonRepresentation(type)) checkInit(type, packed, path, context);
}

function checkValue(
  { message, scalar, fieldKind, oneof }: DescField,
  value: unknown,
  path: string,
  context: Context,
): void {
  if (value === undefined) throw new Error(`${path}: missing`);
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    const type = message !== undefined && isWrapperDesc(message) ? message.fields[0].scalar : scalar;
    if (type !== undefined && ScalarType[type].endsWith("64"))
      throw new Error(`${path}: expected a bigint, because the number ${value} may have been rounded`);
  }
  // In protobuf-es, a singular wrapper is its scalar, and a Struct is a JSON object.
  if (message === undefined || (fieldKind === "message" && !oneof && isWrapperDesc(message))) return;
  if (message.typeName === "google.protobuf.Struct") checkJson(value, "Object", path);
  else checkInit(message, value, path, context);
}

function checkJson(container: unknown, expected: "Array" | "Object", path: string): void {
  for (const [key, value] of itemsOf(container, expected, path)) {
    if (typeof value === "object" && value !== null)
      checkJson(value, Array.isArray(value) ? "Array" : "Object", childPath(path, key));
  }
}

/** The entries of a list, a map or a Struct. Unlike the fields of a message, they are not read through getters. */
function itemsOf(value: unknown, expected: "Array" | "Object", path: string): [PropertyKey, unknown][] {
  const entries = entriesOf(value, expected, path);
  if (entries.length === 0 && expected === "Object" && hasOnlyPrivateState(value as object))
    throw new Error(`${path}: expected a plain object, got an instance of a class whose fields are private`);
  return entries;
}

function entriesOf(value: unknown, expected: "Array" | "Object", path: string): [PropertyKey, unknown][] {
  if (classOf(value) !== expected) throw new Error(`${path}: expected ${expected}, got ${classOf(value)}`);
  return Array.isArray(value) ? [...value.entries()] : Object.entries(value as object);
}
