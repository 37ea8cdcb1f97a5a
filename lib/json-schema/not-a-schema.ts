import { quote } from "#core/violations.ts";
import { typeOf } from "./type-of.ts";

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));
/** The keywords by which data can fail to match. */
const ASSERTIONS =
  words(`$ref $dynamicRef $recursiveRef allOf anyOf oneOf not if type enum const format pattern
  minLength maxLength minimum maximum exclusiveMinimum exclusiveMaximum multipleOf items prefixItems contains
  unevaluatedItems minItems maxItems uniqueItems properties patternProperties additionalProperties
  unevaluatedProperties propertyNames required minProperties maxProperties dependencies dependentRequired
  dependentSchemas`);
const ANNOTATIONS =
  words(`$schema $id $anchor $dynamicAnchor $comment title description default examples deprecated
  readOnly writeOnly contentEncoding contentMediaType contentSchema`);

/** Whether a keyword can make data fail to match. */
export function isAssertion(keyword: string): boolean {
  return ASSERTIONS.has(keyword);
}

/**
 * Says why a parsed document is not a schema, or returns undefined. Unknown keywords are ignored, so an OpenAPI document
 * or a sample of the data would otherwise pass for a schema that everything matches. `{}` is such a schema on purpose.
 */
export function whyNotASchema(document: unknown): string | undefined {
  if (typeOf(document) !== "object") return undefined;
  const keys = Object.keys(document as object);
  const other = keys.find((key) => !ANNOTATIONS.has(key) && !key.startsWith("x-"));
  if (other === undefined || keys.some(isAssertion)) return undefined;
  if (keys.some((key) => /^(openapi|swagger|asyncapi)$/.test(key)))
    return 'This is an OpenAPI or AsyncAPI document, not a JSON Schema. Refer to one of its schemas, as in {"$ref": "api.yaml#/components/schemas/Order"}.';
  if (keys.includes("$defs") || keys.includes("definitions"))
    return "This is not a schema, only definitions, so everything would match. Add a $ref to one of them.";
  return `This is not a JSON Schema: it has ${quote(other)}, but no keyword such as "type" or "properties", so everything would match.`;
}
