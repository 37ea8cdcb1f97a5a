import { type Format, type FuncKeywordDefinition } from "ajv";
import { type Schema } from "#core/openapi.ts";
import { VALIDATOR } from "./omitted-rules.ts";

// The JSON Schema of a validator such as zod describes the JSON that producers should write, which suits code generators
// and documentation. The validator itself accepts more, and so must Weir's checks.

/** The keyword with the subschema that is checked in place of the one that has it. If it is `true`, the value may also be missing. */
export const ACCEPTS = "x-accepts";

/** The libraries use the names of JSON Schema's formats for looser rules of their own. Other formats are left to their patterns. */
export const VALIDATOR_FORMATS: Readonly<Record<string, Format>> = {
  uuid: /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i,
  ipv4: /^(\d{1,3}\.){3}\d{1,3}$/,
  ipv6: /:/,
  email: /@/,
  uri: (text) => URL.canParse(text.trim()),
  date: /^\d{4}-\d\d-\d\d$/,
  time: /^\d\d:\d\d/,
  "date-time": (text) => /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d/.test(text) || !Number.isNaN(Date.parse(text)),
};

/** JSON Schema counts an emoji as one character, and JavaScript as two. */
export const MIN_LENGTH: FuncKeywordDefinition & { readonly keyword: string } = {
  keyword: "minLength",
  type: "string",
  errors: false,
  error: { message: ({ schema }) => `must not have fewer than ${String(schema)} characters` },
  validate: (limit: number, text: string) => text.length >= limit,
};

/** Returns a reviver for `JSON.parse` that makes each part of this validator's schema accept what the validator does. */
export function acceptValidatorInput(root: Schema): (key: string, value: unknown) => unknown {
  const definitions = (root["$defs"] ?? {}) as Readonly<Record<string, Schema>>;
  const mayBeMissing = (schema: Schema | undefined): boolean =>
    schema?.[ACCEPTS] === true ||
    definitions[schema?.$ref?.replace("#/$defs/", "") ?? ""]?.[ACCEPTS] === true ||
    (schema?.anyOf?.some(mayBeMissing) ?? false);
  const takesListAsObject = /^(valibot|arktype)$/.test(String(root[VALIDATOR]));
  return (_, value) => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    const schema = value as Schema;
    const { $schema, $defs, [ACCEPTS]: accepts, required, properties, oneOf } = schema;
    if (accepts !== undefined) return { $schema, $defs, [ACCEPTS]: accepts, allOf: [accepts] };
    if (schema.type === "object") {
      const names = required?.filter((name) => !mayBeMissing(properties?.[name])) ?? [];
      const type = takesListAsObject && names.length === 0 ? ["object", "array"] : "object";
      return { ...schema, type, required: names };
    }
    // zod does not use the patterns that it writes for these formats, and they reject an address such as ::ffff:10.0.0.1.
    if (root[VALIDATOR] === "zod" && (schema["format"] === "ipv6" || schema["format"] === "cidrv6"))
      return { ...schema, allOf: undefined, pattern: "^[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:./]*$" };
    // Alternatives that were exclusive can overlap once they accept more.
    return Array.isArray(oneOf) ? { ...schema, oneOf: undefined, anyOf: oneOf } : schema;
  };
}
