import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { childPath, classOf } from "./path.ts";

/**
 * Throws for what `create` and `toJson` would silently misread: they make 1970 of a Date, and an empty list of a Set.
 * Adds a sentence to `losses` for each member that they leave out. They check the types of scalars themselves.
 */
export function checkInit(schema: DescMessage, init: unknown, path: string, losses: string[]): void {
  if (schema.typeName === "google.protobuf.Timestamp" && classOf(init) !== "Object")
    throw new Error(`${path}: expected a Timestamp, got ${classOf(init)}. Use timestampFromDate.`);
  for (const [key, value] of entriesOf(init, "Object", path)) {
    if (key === "$typeName" && value !== schema.typeName)
      throw new Error(`${path}: expected ${schema.typeName}, got ${String(value)}`);
    if (key === "$typeName" || key === "$unknown" || value === undefined || value === null) continue;
    const member = schema.members.find(({ localName }) => localName === key);
    const at = childPath(path, key);
    if (member === undefined) {
      losses.push(`${at} is left out, because ${schema.typeName} has no such member.`);
    } else if (member.kind === "oneof") {
      const selected = value as { readonly case?: unknown; readonly value?: unknown };
      const field = member.fields.find(({ localName }) => localName === selected.case);
      if (field !== undefined) checkValue(field, selected.value, `${at}.value`, losses);
      else if (entriesOf(value, "Object", at).some(([, each]) => each !== undefined))
        throw new Error(
          `${at}: expected { case, value }, where case is ${member.fields.map(({ localName }) => localName).join(" or ")}`,
        );
    } else if (member.fieldKind === "list" || member.fieldKind === "map") {
      for (const [index, item] of entriesOf(value, member.fieldKind === "list" ? "Array" : "Object", at))
        checkValue(member, item, childPath(at, index), losses);
    } else {
      checkValue(member, value, at, losses);
    }
  }
}

function checkValue(
  { message, scalar, fieldKind, oneof }: DescField,
  value: unknown,
  path: string,
  losses: string[],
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
  else checkInit(message, value, path, losses);
}

function checkJson(container: unknown, expected: "Array" | "Object", path: string): void {
  for (const [key, value] of entriesOf(container, expected, path)) {
    if (typeof value === "object" && value !== null)
      checkJson(value, Array.isArray(value) ? "Array" : "Object", childPath(path, key));
  }
}

function entriesOf(value: unknown, expected: "Array" | "Object", path: string): [PropertyKey, unknown][] {
  if (classOf(value) !== expected) throw new Error(`${path}: expected ${expected}, got ${classOf(value)}`);
  return Array.isArray(value) ? [...value.entries()] : Object.entries(value as object);
}
