import { type FuncKeywordDefinition } from "ajv";
import { decimalOf, toInteger } from "#core/filter/decimal.ts";
import { type Schema } from "#core/openapi.ts";

// A message's JSON Schema describes the JSON that is written, which suits code generators and documentation. Two
// keywords add what only Protobuf knows. With them, Weir accepts the other forms that readers take, and recognises a rename.

/** The keyword that lists a message's fields. */
export const FIELDS = "x-protobuf-fields";
/** The keyword that maps the names of an enum's values to their numbers. */
export const VALUES = "x-protobuf-values";

/** What JSON Schema cannot say about a field. */
export interface ProtobufField {
  readonly number: number;
  readonly name: string;
  readonly jsonName: string;
  /** "message", "enum" or a scalar type such as "sint64", also if it is in a list, map or wrapper. */
  readonly type: string;
  /** With "implicit", a reader cannot tell a missing value from the default. */
  readonly presence: "implicit" | "explicit" | "required";
  readonly mapKey?: string;
  readonly oneof?: string;
  readonly default?: string;
  readonly deprecated?: true;
}

const NUMBER = "x-protobuf-number";
const RANGES: ReadonlyMap<string, readonly [bigint, bigint]> = new Map([
  ["int32", [-(2n ** 31n), 2n ** 31n - 1n]],
  ["uint32", [0n, 2n ** 32n - 1n]],
  ["int64", [-(2n ** 63n), 2n ** 63n - 1n]],
  ["uint64", [0n, 2n ** 64n - 1n]],
]);

/** The fields of a message's schema. Any other value has none. */
export function protobufFieldsOf(schema: unknown): readonly ProtobufField[] {
  const fields = (schema as Schema | null)?.[FIELDS];
  return Array.isArray(fields) ? fields : [];
}

/** Gives one name to the types that differ only in the binary format, such as int64, sint64 and sfixed64. */
export function withoutEncoding(type: string): string {
  return type.replace(/^(sint|sfixed)/, "int").replace(/^fixed/, "uint");
}

/**
 * A reviver for `JSON.parse` that makes each message's schema accept what its readers do: null for a field, the field's name
 * in the .proto file, a number in a string, and any kind of base64. The result needs {@link PROTOBUF_KEYWORDS}.
 */
export function acceptAllProtoJson(_: string, value: unknown): unknown {
  const fields = protobufFieldsOf(value);
  if (fields.length === 0) return value;
  // These exclude the other members of a oneof even if they are null, so the keyword FIELDS takes their place.
  const { dependentSchemas: _oneofs, ...message } = value as Schema;
  const properties = new Map(Object.entries(message.properties ?? {}));
  for (const field of fields) {
    const written = properties.get(field.jsonName);
    if (written === undefined) continue;
    properties.set(field.jsonName, { if: { type: "null" }, else: withOtherForms(written, field) });
    properties.getOrInsert(field.name, properties.get(field.jsonName)!);
  }
  return { ...message, properties: Object.fromEntries(properties) };
}

/** The keywords that {@link acceptAllProtoJson} relies on. */
export const PROTOBUF_KEYWORDS: readonly (FuncKeywordDefinition & { readonly keyword: string })[] = [
  {
    keyword: NUMBER,
    errors: false,
    error: { message: ({ schema }) => `must be a valid ${String(schema)}` },
    validate: isNumberOfType,
  },
  {
    keyword: FIELDS,
    type: "object",
    schemaType: "array",
    errors: false,
    error: { message: "must not have two members of a oneof, or a field under both of its names" },
    validate(fields: readonly ProtobufField[], data: Readonly<Record<string, unknown>>): boolean {
      const set = fields.flatMap(({ name, jsonName, oneof }) =>
        [...new Set([name, jsonName])]
          .filter((key) => Object.hasOwn(data, key))
          .map((key) => (data[key] === null ? name : (oneof ?? name))),
      );
      return new Set(set).size === set.length;
    },
  },
];

function formsOf(type: string): Schema | undefined {
  if (type === "bytes") return { type: "string", pattern: String.raw`^[\w+/=\s-]*$` };
  return /(32|64|float|double)$/.test(type) ? { [NUMBER]: withoutEncoding(type) } : undefined;
}

function withOtherForms(written: Schema, { type, mapKey }: ProtobufField): Schema {
  if (written.items !== undefined) return { ...written, items: formsOf(type) ?? written.items };
  if (mapKey === undefined) return formsOf(type) ?? written;
  return {
    ...written,
    propertyNames: mapKey === "bool" ? { enum: ["true", "false"] } : (formsOf(mapKey) ?? true),
    additionalProperties: formsOf(type) ?? written.additionalProperties ?? true,
  };
}

function isNumberOfType(type: string, value: unknown): boolean {
  const range = RANGES.get(type);
  // Parsing has rounded a long number, so the limits are rounded too.
  if (typeof value === "number")
    return !range || (Number.isInteger(value) && value >= Number(range[0]) && value <= Number(range[1]));
  if (typeof value !== "string") return false;
  const decimal = decimalOf(value.replace(/^(-?)0+(?=\d)/, "$1"));
  if (range === undefined) return decimal !== undefined || /^(NaN|-?Infinity)$/.test(value);
  const integer = decimal && toInteger(decimal);
  return integer !== undefined && BigInt(integer) >= range[0] && BigInt(integer) <= range[1];
}
