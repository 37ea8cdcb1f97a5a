import {
  ANY,
  cached,
  deferred,
  literalOf,
  NEVER,
  objectOf,
  orLiteral,
  scalarOf,
  type Shape,
} from "./shape.ts";

/** The keywords of JSON Schema 2020-12 that say which members a value has, and which branch of a union it takes. */
export interface JsonSchema {
  readonly $ref?: string;
  readonly anyOf?: readonly Subschema[];
  readonly oneOf?: readonly Subschema[];
  readonly allOf?: readonly Subschema[];
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Subschema>>;
  readonly patternProperties?: Readonly<Record<string, Subschema>>;
  readonly additionalProperties?: Subschema;
  readonly prefixItems?: readonly Subschema[];
  readonly items?: Subschema;
}

type Subschema = JsonSchema | boolean;

/** Reads the JSON Schema that a library has made of a schema's input. */
export function shapeOfJsonSchema(root: JsonSchema): Shape {
  const readKeywords = cached((schema: JsonSchema): Shape => {
    const { $ref, anyOf, oneOf, allOf = [], type } = schema;
    const parts = allOf.map(read);
    if ($ref !== undefined) parts.push(deferred(() => read(resolve($ref, root))));
    for (const branches of [anyOf, oneOf])
      if (branches) parts.push({ kind: "union", branches: branches.map(read) });
    const values = "const" in schema ? [schema.const] : schema.enum;
    // A schema that has properties and no type describes an object.
    const impliedTypes = schema.properties ? ["object"] : [];
    const types = [type ?? impliedTypes].flat();
    if (values) parts.push(literalOf(...values));
    else if (types.length > 0)
      parts.push({ kind: "union", branches: types.map((each) => readType(each, schema)) });
    const shape: Shape = parts.length > 1 ? { kind: "intersection", parts } : (parts[0] ?? ANY);
    // A fallback, such as zod's `catch`, is written as a default.
    return "default" in schema && shape !== ANY ? { kind: "fallback", inner: shape } : shape;
  });

  function read(schema: Subschema): Shape {
    if (typeof schema === "object") return readKeywords(schema);
    return schema ? ANY : NEVER;
  }

  function readType(type: string, schema: JsonSchema): Shape {
    if (type === "object") return readObject(schema);
    if (type === "array")
      return { kind: "array", items: (schema.prefixItems ?? []).map(read), rest: read(schema.items ?? true) };
    if (type === "null") return literalOf(null);
    // A JSON Schema does not show whether the validator converts a string to this type.
    return scalarOf(type === "integer" ? "number" : type, "string");
  }

  function readObject(schema: JsonSchema): Shape {
    const { properties, required = [], patternProperties, additionalProperties = true } = schema;
    // Libraries leave `additionalProperties` at true for an object that drops unknown keys.
    const declaresOtherKeys =
      typeof additionalProperties === "object" || (additionalProperties && !properties && !patternProperties);
    const patterns = Object.entries(patternProperties ?? {}).map(([source, value]) => ({
      keys: new RegExp(source),
      value,
    }));
    const fields = Object.entries(properties ?? {}).map(([name, value]) => [name, { name, value }] as const);
    return {
      ...objectOf(fields, ({ name, value }) =>
        required.includes(name) ? read(value) : orLiteral(read(value), undefined),
      ),
      rest(key) {
        const matched = patterns.find(({ keys }) => keys.test(key));
        if (matched) return read(matched.value);
        return declaresOtherKeys ? read(additionalProperties) : undefined;
      },
    };
  }

  return read(root);
}

/** Follows a reference such as "#/$defs/user". Any other reference may stand for anything. */
function resolve(reference: string, root: JsonSchema): Subschema {
  const [document, ...keys] = reference.split("/");
  let target: unknown = document === "#" ? root : undefined;
  for (const key of keys)
    target = Reflect.get(Object(target), key.replaceAll("~1", "/").replaceAll("~0", "~"));
  return (target as Subschema | undefined) ?? true;
}
