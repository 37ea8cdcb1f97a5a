import { type DescEnum, type DescField, type DescMessage, getOption, ScalarType } from "@bufbuild/protobuf";
import { type Schema } from "#core/openapi.ts";
import { field_behavior, FieldBehavior } from "#gen/weir/v1/options_pb.ts";
import { DETAIL_TYPES } from "../rpc/errors.ts";
import { commentOn, paragraphs } from "./comments.ts";

/** The named schemas of a document. It has only those that were referred to, so a part of the API reveals no other. */
export interface Schemas {
  /** Refers to the protobuf JSON of a message or enum, as the server writes it. */
  readonly of: (type: DescMessage | DescEnum) => Schema;
  /** Refers to a schema by name. The first definition of a name counts. */
  readonly named: (name: string, define: () => Schema) => Schema;
  /** Everything that was referred to so far, sorted by name. */
  readonly all: () => Record<string, Schema>;
}

/** The message types that error details can have. */
export const DETAILS: readonly DescMessage[] = [...DETAIL_TYPES].filter((type) => type.kind === "message");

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

/** The types whose JSON is not an object of their fields. */
const WELL_KNOWN: Readonly<Record<string, (schemas: Schemas) => Schema>> = {
  "google.protobuf.Timestamp": () => ({
    type: "string",
    format: "date-time",
    description: 'An RFC 3339 time, such as "2026-01-31T09:30:00Z". Responses use UTC.',
  }),
  // The format "duration" would mean ISO 8601.
  "google.protobuf.Duration": () => ({
    type: "string",
    pattern: String.raw`^-?[0-9]+(\.[0-9]{1,9})?s$`,
    description: 'Seconds with the suffix "s", such as "3600s" or "0.5s". There are no other units.',
  }),
  "google.protobuf.FieldMask": () => ({
    type: "string",
    pattern: "^[^_]*$",
    description: 'Paths in lowerCamelCase, separated by commas, such as "filter,webhook.maxInFlight".',
  }),
  "google.protobuf.Struct": () => ({
    type: "object",
    additionalProperties: true,
    description: "Any JSON object.",
  }),
  "google.protobuf.Any": (schemas) => ({
    description:
      "A message with its type. JSON can carry only these types, so send any other protobuf payload as `binaryData`.",
    anyOf: DETAILS.map((type) => ({
      allOf: [
        {
          type: "object",
          required: ["@type"],
          properties: { "@type": { type: "string", const: `type.googleapis.com/${type.typeName}` } },
        },
        schemas.of(type),
      ],
    })),
  }),
};

/**
 * Creates an empty set of schemas.
 *
 * @param overrides keywords to add to the schema of a field, where the server promises more than its type says.
 */
export function createSchemas(overrides: ReadonlyMap<DescField, Schema> = new Map()): Schemas {
  const defined = new Map<string, Schema>();
  const schemas: Schemas = {
    of: (type) =>
      schemas.named(type.typeName, () => (type.kind === "enum" ? enumSchema(type) : messageSchema(type))),
    named(name, define) {
      if (!defined.has(name)) {
        // A message may contain itself.
        defined.set(name, {});
        defined.set(name, define());
      }
      return { $ref: `#/components/schemas/${name}` };
    },
    all: () => Object.fromEntries([...defined].toSorted(([a], [b]) => (a < b ? -1 : 1))),
  };

  /** No field is required, because defaults are omitted. Other members are not forbidden, because releases add fields. */
  function messageSchema(message: DescMessage): Schema {
    const wellKnown = WELL_KNOWN[message.typeName];
    if (wellKnown !== undefined) return wellKnown(schemas);
    if (message.typeName.startsWith("google.protobuf."))
      throw new Error(`Add the JSON form of ${message.typeName} to WELL_KNOWN in server/openapi/schemas.ts.`);
    const oneofs = message.oneofs.map(
      (oneof) =>
        `At most one of ${oneof.fields.map(({ jsonName }) => `\`${jsonName}\``).join(", ")}: ${commentOn(message, oneof)}`,
    );
    const exclusions = message.oneofs.flatMap(exclusionsOf);
    return {
      type: "object",
      description: paragraphs(commentOn(message), ...oneofs),
      properties: Object.fromEntries(
        message.fields.map((field) => [
          field.jsonName,
          { ...typeOf(field), ...annotationsOf(field), ...overrides.get(field) },
        ]),
      ),
      ...(exclusions.length > 0 && { dependentSchemas: Object.fromEntries(exclusions) }),
    };
  }

  function typeOf(field: DescField): Schema {
    const value =
      field.scalar === undefined ? schemas.of(field.message ?? field.enum) : SCALARS[field.scalar];
    if (field.fieldKind === "list") return { type: "array", items: value };
    return field.fieldKind === "map" ? { type: "object", additionalProperties: value } : value;
  }

  return schemas;
}

/** Each member of a oneof forbids the later ones. With `oneOf` instead, generators would lose the message's other fields. */
function exclusionsOf({ fields }: { readonly fields: readonly DescField[] }): [string, Schema][] {
  const names = fields.map(({ jsonName }) => jsonName);
  return names
    .slice(0, -1)
    .map((name, index) => [name, { propertyNames: { not: { enum: names.slice(index + 1) } } }]);
}

function annotationsOf(field: DescField): Schema {
  const comment = commentOn(field.parent, field);
  const behavior = getOption(field, field_behavior);
  return {
    description: paragraphs(comment, behavior === FieldBehavior.IMMUTABLE && "An update cannot change it."),
    ...((behavior === FieldBehavior.OUTPUT_ONLY || comment.startsWith("Output only.")) && { readOnly: true }),
    ...(comment.startsWith("Input only.") && { writeOnly: true }),
    ...(field.deprecated && { deprecated: true }),
  };
}

function enumSchema(type: DescEnum): Schema {
  const values = type.values.map(
    (value) => `- \`${value.name}\`: ${commentOn(type, value).replaceAll("\n", " ")}`,
  );
  return {
    type: "string",
    description: paragraphs(commentOn(type), values.join("\n")),
    enum: type.values.map(({ name }) => name),
  };
}
