import { type DescEnum, type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { FeatureSet_FieldPresence as Presence, isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { type Schema } from "#core/openapi.ts";
import { OMITTED } from "./omitted-rules.ts";
import { FIELDS, type ProtobufField, VALUES } from "./protobuf-fields.ts";

// ProtoJSON as JSON Schema, for the OpenAPI document and the catalogue of event types.

const INT32: Schema = { type: "integer", format: "int32" };
const UINT32: Schema = { type: "integer", minimum: 0, maximum: 2 ** 32 - 1 };
const INT64: Schema = { type: "string", format: "int64", pattern: "^-?[0-9]+$" };
const UINT64: Schema = { type: "string", format: "uint64", pattern: "^[0-9]+$" };
const FLOAT: Schema = {
  anyOf: [{ type: "number" }, { type: "string", enum: ["NaN", "Infinity", "-Infinity"] }],
};

const SCALARS: Readonly<Record<ScalarType, Schema>> = {
  [ScalarType.STRING]: { type: "string" },
  [ScalarType.BOOL]: { type: "boolean" },
  [ScalarType.BYTES]: { type: "string", format: "byte", contentEncoding: "base64" },
  [ScalarType.INT32]: INT32,
  [ScalarType.SINT32]: INT32,
  [ScalarType.SFIXED32]: INT32,
  [ScalarType.UINT32]: UINT32,
  [ScalarType.FIXED32]: UINT32,
  [ScalarType.INT64]: INT64,
  [ScalarType.SINT64]: INT64,
  [ScalarType.SFIXED64]: INT64,
  [ScalarType.UINT64]: UINT64,
  [ScalarType.FIXED64]: UINT64,
  [ScalarType.FLOAT]: FLOAT,
  [ScalarType.DOUBLE]: FLOAT,
};

/** The types whose JSON is not an object of their fields, apart from the wrappers of scalars. */
export const WELL_KNOWN: Readonly<Record<string, Schema>> = {
  "google.protobuf.Timestamp": {
    type: "string",
    format: "date-time",
    description: 'An RFC 3339 time, such as "2026-01-31T09:30:00Z". Weir writes UTC.',
  },
  // The format "duration" would mean ISO 8601.
  "google.protobuf.Duration": {
    type: "string",
    pattern: String.raw`^-?[0-9]+(\.[0-9]{1,9})?s$`,
    description: 'Seconds with the suffix "s", such as "3600s" or "0.5s". There are no other units.',
  },
  "google.protobuf.FieldMask": {
    type: "string",
    pattern: "^[^_]*$",
    description: 'Paths in lowerCamelCase, separated by commas, such as "filter,webhook.maxInFlight".',
  },
  "google.protobuf.Struct": {
    type: "object",
    additionalProperties: true,
    description: "Any JSON object.",
  },
  "google.protobuf.Any": { type: "object", properties: { "@type": { type: "string" } } },
  "google.protobuf.ListValue": { type: "array" },
  "google.protobuf.NullValue": { type: "null" },
  "google.protobuf.Value": {},
};

/** Returns the schema of a field, in which `refer` gives that of a message or enum. */
export function fieldSchema(
  field: DescField,
  refer: (type: DescMessage | DescEnum) => Schema,
  int64: "string" | "string or number",
): Schema {
  let value = field.scalar === undefined ? refer(field.message ?? field.enum) : SCALARS[field.scalar];
  if (int64 === "string or number" && (value === INT64 || value === UINT64))
    value = { ...value, type: ["integer", "string"], ...(value === UINT64 && { minimum: 0 }) };
  if (field.fieldKind === "list") return { type: "array", items: value };
  return field.fieldKind === "map" ? { type: "object", additionalProperties: value } : value;
}

/** Returns the keywords that allow at most one member of each oneof. */
export function oneofKeywords({ oneofs }: DescMessage): Schema {
  const exclusions = oneofs.flatMap(exclusionsOf);
  return exclusions.length > 0 ? { dependentSchemas: Object.fromEntries(exclusions) } : {};
}

/** Each member of a oneof forbids the later ones. With `oneOf` instead, generators would lose the message's other fields. */
function exclusionsOf({ fields }: { readonly fields: readonly DescField[] }): [string, Schema][] {
  const names = fields.map(({ jsonName }) => jsonName);
  return names
    .slice(0, -1)
    .map((name, index) => [name, { propertyNames: { not: { enum: names.slice(index + 1) } } }]);
}

/** Returns a self-contained schema of a message. As in Protobuf, no field is required, and unknown ones are allowed. */
export function messageToJsonSchema(root: DescMessage): Schema {
  const referred = new Set<DescMessage | DescEnum>();
  const omitted = new Set<string>();
  function refer(type: DescMessage | DescEnum): Schema {
    if (type === root) return { $ref: "#" };
    referred.add(type);
    return { $ref: `#/$defs/${type.typeName}` };
  }
  function define(type: DescMessage | DescEnum): Schema {
    if (type.typeName === "google.protobuf.Any") omitted.add("the content of an Any");
    if (Object.hasOwn(WELL_KNOWN, type.typeName)) return WELL_KNOWN[type.typeName]!;
    // A value that its writer does not know is written as its number.
    if (type.kind === "enum") {
      const values = type.values.map(({ name, jsonName, number }) => [jsonName ?? name, number] as const);
      return { anyOf: [{ enum: values.map(([name]) => name) }, INT32], [VALUES]: Object.fromEntries(values) };
    }
    const fields = type.fields.map(
      (field) => [field.jsonName, fieldSchema(field, refer, "string or number")] as const,
    );
    if (isWrapperDesc(type)) return fields[0]![1];
    if (type.proto.extensionRange.length > 0) omitted.add(`the extensions of ${type.name}`);
    return {
      type: "object",
      properties: Object.fromEntries(fields),
      ...oneofKeywords(type),
      [FIELDS]: type.fields.map(describeField),
    };
  }
  const schema = define(root);
  const $defs: Record<string, Schema> = {};
  // The set grows during the loop.
  for (const type of referred) $defs[type.typeName] = define(type);
  return {
    ...schema,
    ...(referred.size > 0 && { $defs }),
    ...(omitted.size > 0 && { [OMITTED]: [...omitted] }),
  };
}

function describeField(field: DescField): ProtobufField {
  const { number, name, jsonName, message, presence, oneof, proto } = field;
  const scalar = message !== undefined && isWrapperDesc(message) ? message.fields[0].scalar : field.scalar;
  return {
    number,
    name,
    jsonName,
    type: scalar === undefined ? (message?.kind ?? "enum") : ScalarType[scalar].toLowerCase(),
    presence:
      presence === Presence.IMPLICIT ? "implicit" : presence === Presence.EXPLICIT ? "explicit" : "required",
    ...(field.fieldKind === "map" && { mapKey: ScalarType[field.mapKey].toLowerCase() }),
    ...(oneof !== undefined && { oneof: oneof.name }),
    ...(proto.defaultValue !== "" && { default: proto.defaultValue }),
    ...(field.deprecated && { deprecated: true }),
  };
}
