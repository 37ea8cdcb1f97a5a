import { type EventType } from "../../sdk/event-types.ts";
import { isObject, parseExact } from "../files/exact-json.ts";

/** The members of a definition that a user writes, in the order of a file. */
export const FIELDS = ["description", "public", "deprecated", "schema", "example"] as const;

/** What the catalogue or a file says about one event type. `schema` and `example` are JSON text, or empty. */
export type Definition = Pick<EventType, "type" | (typeof FIELDS)[number]>;

/** The size limit of an example, which is below that of a schema. */
const MAX_INDENTED_BYTES = 256 * 1024;

/** Whether a parsed file is clearly that of a type, and not a schema, which has a `type` too. */
export function isTypeFile(file: unknown): boolean {
  if (!isObject(file) || typeof file["type"] !== "string") return false;
  return "schema" in file || !/^(object|array|string|number|integer|boolean|null)$/.test(file["type"]);
}

/** The members of a definition's file. */
export function toMembers({
  type,
  description,
  schema,
  example,
  ...flags
}: Definition): Record<string, unknown> {
  return {
    type,
    description,
    public: flags.public,
    deprecated: flags.deprecated,
    ...(schema !== "" && { schema: parseExact(schema) }),
    ...(example !== "" && { example: parseExact(example) }),
  };
}

/** The text of a definition's file, in JSON. */
export function formatDefinition(definition: Definition): string {
  return `${JSON.stringify(toMembers(definition), null, 2)}\n`;
}

/** Reads the members of a definition's file. Throws an Error that says what is wrong with them. */
export function toDefinition(file: unknown): Definition {
  if (!isObject(file)) throw new Error('The file must hold an object, with at least "type".');
  const {
    type,
    description = "",
    public: isPublic = false,
    deprecated = false,
    schema,
    example,
    ...rest
  } = file;
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined) {
    const known = `A type's file has "type" and any of: ${FIELDS.join(", ")}.`;
    throw new Error(
      `Unknown member ${JSON.stringify(unknown)}. ${known} A JSON Schema belongs under "schema".`,
    );
  }
  if (typeof type !== "string" || type === "") throw new Error('Set "type" to the event type.');
  if (typeof description !== "string") throw new Error('"description" must be a string.');
  if (typeof isPublic !== "boolean" || typeof deprecated !== "boolean")
    throw new Error('"public" and "deprecated" must be true or false.');
  if (schema !== undefined && typeof schema !== "boolean" && !isObject(schema))
    throw new Error('"schema" must be a JSON Schema object.');
  return {
    type,
    description,
    public: isPublic,
    deprecated,
    schema: textOf(schema),
    example: textOf(example),
  };
}

/** The JSON text of a schema or an example. It is indented for the console, unless that could make it too large for Weir. */
export function textOf(value: unknown): string {
  if (value === undefined) return "";
  const indented = JSON.stringify(value, null, 2);
  return Buffer.byteLength(indented) <= MAX_INDENTED_BYTES ? indented : JSON.stringify(value);
}

/** Lists what differs between two definitions, one line for each value. Layout and the order of members do not count. */
export function listChanges(before: Definition, after: Definition): readonly string[] {
  return [...compare("", toMembers(before), toMembers(after))];
}

/** The members in which two definitions differ, as in `listChanges`. */
export function changedFields(before: Definition, after: Definition): readonly string[] {
  const [was, is] = [toMembers(before), toMembers(after)];
  return FIELDS.filter((field) => !compare(field, was[field], is[field]).next().done);
}

function* compare(path: string, before: unknown, after: unknown): Generator<string> {
  if (isObject(before) && isObject(after)) {
    const [was, is] = [new Map(Object.entries(before)), new Map(Object.entries(after))];
    for (const key of new Set([...was.keys(), ...is.keys()]))
      yield* compare(path === "" ? key : `${path}.${key}`, was.get(key), is.get(key));
    return;
  }
  const [was, is] = [JSON.stringify(before), JSON.stringify(after)];
  if (was === is) return;
  if (before !== undefined) yield `- ${path}: ${was}`;
  if (after !== undefined) yield `+ ${path}: ${is}`;
}
