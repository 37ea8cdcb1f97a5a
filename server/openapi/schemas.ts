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

/**
 * One of the message types that error details can have, told apart by a property. openapi-python-client cannot read an
 * inline `allOf` among them, and openapi-generator ignores `const`, so each is named and has an entry in a discriminator.
 *
 * @param variantOf gives the property's value for a type, and a reference to its schema.
 */
export function anyDetail(
  propertyName: string,
  variantOf: (type: DescMessage) => readonly [string, Schema],
): Schema {
  const variants = [...DETAIL_TYPES].filter((type) => type.kind === "message").map(variantOf);
  const mapping = Object.fromEntries(variants.map(([value, { $ref }]) => [value, $ref]));
  return { anyOf: variants.map(([, schema]) => schema), discriminator: { propertyName, mapping } };
}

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
    ...anyDetail("@type", (type) => {
      const url = `type.googleapis.com/${type.typeName}`;
      const typed = {
        type: "object",
        required: ["@type"],
        properties: { "@type": { type: "string", const: url } },
      };
      return [url, schemas.named(`Any${type.name}`, () => ({ allOf: [typed, schemas.of(type)] }))];
    }),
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
      description: paragraphs(commentOn(message), ...oneofs),
      ...fieldsSchema(message),
      ...(exclusions.length > 0 && { dependentSchemas: Object.fromEntries(exclusions) }),
    };
  }

  /**
   * A Go struct cannot have a field and a method of one name, and openapi-generator has no keyword that renames a
   * field. But it embeds a schema that has `x-parent` as another struct, where the name is free. To every other reader,
   * that is the same object in two parts.
   */
  function fieldsSchema({ typeName, fields }: DescMessage): Schema {
    const inherited = fields.filter((field) => fields.some((other) => collidesInGo(field, other)));
    const own = objectOf(fields.filter((field) => !inherited.includes(field)));
    if (inherited.length === 0) return own;
    const parent = schemas.named(`${typeName}.Base`, () => ({ ...objectOf(inherited), "x-parent": true }));
    return { allOf: [own, parent] };
  }

  function objectOf(fields: readonly DescField[]): Schema {
    return {
      type: "object",
      properties: Object.fromEntries(
        fields.map((field) => [
          field.jsonName,
          { ...typeOf(field), ...annotationsOf(field), ...overrides.get(field) },
        ]),
      ),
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

/** For a field `x`, openapi-generator writes the methods HasX, GetX, SetX and GetXOk. The last is also the getter of `x_ok`. */
function collidesInGo(field: DescField, { name }: DescField): boolean {
  return [`has_${name}`, `get_${name}`, `set_${name}`, `get_${name}_ok`, `${name}_ok`].includes(field.name);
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
