import { type DescEnum, type DescField, type DescMessage, getOption } from "@bufbuild/protobuf";
import { type Schema } from "#core/openapi.ts";
import { field_behavior, FieldBehavior } from "#gen/weir/v1/options_pb.ts";
import { fieldSchema, oneofKeywords, WELL_KNOWN } from "#json-schema/protobuf.ts";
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

function anySchema(schemas: Schemas): Schema {
  return {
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
  };
}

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
    if (message.typeName === "google.protobuf.Any") return anySchema(schemas);
    const wellKnown = WELL_KNOWN[message.typeName];
    if (wellKnown !== undefined) return wellKnown;
    if (message.typeName.startsWith("google.protobuf."))
      throw new Error(
        `Add the JSON form of ${message.typeName} to WELL_KNOWN in lib/json-schema/protobuf.ts.`,
      );
    const oneofs = message.oneofs.map(
      (oneof) =>
        `At most one of ${oneof.fields.map(({ jsonName }) => `\`${jsonName}\``).join(", ")}: ${commentOn(message, oneof)}`,
    );
    return {
      description: paragraphs(commentOn(message), ...oneofs),
      ...fieldsSchema(message),
      ...oneofKeywords(message),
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
          { ...fieldSchema(field, schemas.of, "string"), ...annotationsOf(field), ...overrides.get(field) },
        ]),
      ),
    };
  }

  return schemas;
}

/** For a field `x`, openapi-generator writes the methods HasX, GetX, SetX and GetXOk. The last is also the getter of `x_ok`. */
function collidesInGo(field: DescField, { name }: DescField): boolean {
  return [`has_${name}`, `get_${name}`, `set_${name}`, `get_${name}_ok`, `${name}_ok`].includes(field.name);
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
