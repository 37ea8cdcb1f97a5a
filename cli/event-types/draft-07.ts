import { isObject } from "../files/exact-json.ts";
import { indexSchema, resolveUri, type Schema } from "./references.ts";

// The generators of TypeScript and the tools for AsyncAPI understand draft-07, follow any $ref, and act on keywords of
// their own, such as tsType. So they get a copy of a schema that has only known keywords and local references.

/** How to convert a schema. */
export interface Conversion {
  /** The $ref of the definition with this name, or of the root. */
  readonly refTo: (name: string | undefined) => string;
  /** Has the last word on each converted subschema. */
  readonly adjust?: (schema: Schema) => Schema;
}

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));
const PLAIN =
  words(`type enum const required format pattern minLength maxLength minimum maximum exclusiveMinimum
  exclusiveMaximum multipleOf minItems maxItems uniqueItems minProperties maxProperties title description default
  examples deprecated readOnly writeOnly contentEncoding contentMediaType`);
const SUBSCHEMAS =
  words(`items additionalItems contains additionalProperties propertyNames allOf anyOf oneOf not if
  then else`);
const SUBSCHEMAS_BY_NAME = words("properties patternProperties dependencies");

/**
 * Converts a schema of draft 2020-12 or draft-07 to draft-07. Everything that a $ref points to becomes one of the
 * `definitions`. What draft-07 cannot express is left out.
 */
export function toDraft07(
  root: unknown,
  { refTo, adjust = (schema) => schema }: Conversion,
): { readonly schema: Schema; readonly definitions: ReadonlyMap<string, Schema> } {
  const names = new Map<unknown, string>();
  const claim = createNamer();
  const index = indexSchema(root);
  const bases = new Map<unknown, string>(index.subschemas.map(({ schema, base }) => [schema, base]));

  function follow(ref: string, from: unknown): Schema {
    const target = index.find(resolveUri(ref, bases.get(from) ?? bases.get(root)!))?.value;
    if (!isObject(target)) return convert(target);
    if (target !== root && !names.has(target)) names.set(target, claim(ref.split("/").at(-1)!));
    return { $ref: refTo(names.get(target)) };
  }

  function convert(source: unknown): Schema {
    if (!isObject(source)) return adjust(source === false ? { not: {} } : {});
    const schema: Schema = {};
    for (const [keyword, value] of Object.entries(withOldKeywords(source))) {
      if (value === undefined) continue;
      if (PLAIN.has(keyword) && !hasRef(value)) schema[keyword] = value;
      else if (keyword.startsWith("additional") && typeof value === "boolean" && SUBSCHEMAS.has(keyword))
        schema[keyword] = value;
      else if (SUBSCHEMAS.has(keyword))
        schema[keyword] = Array.isArray(value) ? value.map(convert) : convert(value);
      else if (SUBSCHEMAS_BY_NAME.has(keyword) && isObject(value)) {
        const entries = Object.entries(value).map(([name, each]) => [
          name,
          Array.isArray(each) ? each : convert(each),
        ]);
        schema[keyword] = Object.fromEntries(entries);
      }
    }
    if (typeof source["$ref"] !== "string") return adjust(schema);
    const target = follow(source["$ref"], source);
    if (Object.keys(schema).length === 0 && source !== root) return target;
    // Draft-07 ignores the siblings of a $ref.
    return adjust({ ...schema, allOf: [target, ...((schema["allOf"] ?? []) as Schema[])] });
  }

  const schema = convert(root);
  const definitions = new Map<string, Schema>();
  // Converting one may add more, which the loop then reaches.
  for (const [target, name] of names) definitions.set(name, convert(target));
  return { schema, definitions };
}

/** Returns a function that turns text into an identifier such as OrderPlaced, and never gives the same one twice. */
export function createNamer(reserved: readonly string[] = []): (text: string) => string {
  const taken = new Set(reserved);
  return (text) => {
    const parts = text.match(/[A-Za-z]+|\d+/g) ?? [];
    const joined = parts.map((part) => part[0]!.toUpperCase() + part.slice(1)).join("");
    const stem = /^[A-Z]/.test(joined) ? joined : `Type${joined}`;
    let name = stem;
    for (let number = 2; taken.has(name); number += 1) name = `${stem}${number}`;
    taken.add(name);
    return name;
  };
}

/** Whether a value has a member $ref. Tools take it for a reference even in an example, and try to fetch it. */
export function hasRef(value: unknown): boolean {
  return JSON.stringify(value).includes('"$ref":');
}

function withOldKeywords(schema: Readonly<Schema>): Readonly<Schema> {
  const { prefixItems, items, dependentRequired, dependentSchemas, nullable, type } = schema;
  // OpenAPI's way to allow null, which Weir's checks accept too. It does not add null to an enum.
  const isNullable = nullable === true && (!Array.isArray(schema["enum"]) || schema["enum"].includes(null));
  const dependencies = Object.assign({}, dependentSchemas, dependentRequired) as Schema;
  return {
    ...schema,
    ...(prefixItems !== undefined && { items: prefixItems, additionalItems: items }),
    ...(Object.keys(dependencies).length > 0 && { dependencies }),
    ...(isNullable && type !== undefined && { type: [...new Set([type, "null"].flat())] }),
  };
}
