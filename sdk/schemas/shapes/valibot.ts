import type { StandardSchema } from "../schema.ts";
import {
  ANY,
  cached,
  deferred,
  literalOf,
  NEVER,
  objectOf,
  orLiteral,
  pipeOf,
  readOrAny,
  scalarOf,
  type Shape,
} from "./shape.ts";

/** The members of all types of Valibot's schemas. Each type has only a few of them. */
export interface ValibotSchema extends StandardSchema {
  /** "schema", or for another step of a pipe a kind such as "transformation". */
  readonly kind: string;
  readonly type: string;
  readonly pipe?: readonly ValibotSchema[];
  readonly literal: unknown;
  readonly entries: Readonly<Record<string, ValibotSchema>>;
  readonly value: ValibotSchema;
  readonly item: ValibotSchema;
  readonly items: readonly ValibotSchema[];
  readonly rest?: ValibotSchema;
  /** Schemas, or the values of an enum or a picklist. */
  readonly options: readonly ValibotSchema[];
  readonly wrapped: ValibotSchema;
  getter(input: unknown): ValibotSchema;
}

/** The keys that Valibot leaves out of the output of a record. */
export const SKIPPED_KEYS: ReadonlySet<string> = new Set(["__proto__", "prototype", "constructor"]);

/** Reads the structure of a schema of Valibot. */
export const shapeOfValibot: (schema: ValibotSchema) => Shape = cached((schema) => {
  const stages = schema.pipe?.filter(({ kind }) => kind === "schema").map(shapeOfValibot);
  const shape = stages?.reduce((first, next) => pipeOf(first, next, !hasTransform(schema))) ?? read(schema);
  return "fallback" in schema ? { kind: "fallback", inner: shape } : shape;
});

function hasTransform({ kind, pipe = [] }: ValibotSchema): boolean {
  return kind === "transformation" || pipe.some(hasTransform);
}

function read(schema: ValibotSchema): Shape {
  const rest = schema.rest && shapeOfValibot(schema.rest);
  switch (schema.type) {
    case "string":
    case "number":
    case "boolean":
      return scalarOf(schema.type);
    case "null":
      return literalOf(null);
    case "undefined":
    case "void":
      return literalOf(undefined);
    case "never":
    case "date":
    case "bigint":
      return NEVER;
    case "literal":
      return literalOf(schema.literal);
    case "enum":
    case "picklist":
      return literalOf(...schema.options);
    case "object":
    case "strict_object":
      return objectOf(Object.entries(schema.entries), shapeOfValibot);
    case "object_with_rest":
      return withRest(schema.entries, rest!);
    case "loose_object":
      return withRest(schema.entries, ANY);
    case "record":
      return withRest({}, shapeOfValibot(schema.value));
    case "array":
      return { kind: "array", items: [], rest: shapeOfValibot(schema.item) };
    case "tuple":
    case "strict_tuple":
    case "tuple_with_rest":
      return { kind: "array", items: schema.items.map(shapeOfValibot), rest };
    case "loose_tuple":
      return { kind: "array", items: schema.items.map(shapeOfValibot), rest: ANY };
    case "union":
    case "variant":
      return { kind: "union", branches: schema.options.map(shapeOfValibot), validators: schema.options };
    case "intersect":
      return { kind: "intersection", parts: schema.options.map(shapeOfValibot) };
    case "optional":
    case "exact_optional":
    case "undefinedable":
      return orLiteral(shapeOfValibot(schema.wrapped), undefined);
    case "nullable":
      return orLiteral(shapeOfValibot(schema.wrapped), null);
    case "nullish":
      return orLiteral(shapeOfValibot(schema.wrapped), null, undefined);
    case "non_optional":
    case "non_nullable":
    case "non_nullish":
      return shapeOfValibot(schema.wrapped);
    case "lazy":
      // The getter may choose a schema by the value.
      return { kind: "deferred", resolve: (value) => readOrAny(() => shapeOfValibot(schema.getter(value))) };
    default:
      return ANY;
  }
}

/** An object that also accepts every other key. */
function withRest(entries: ValibotSchema["entries"], rest: Shape): Shape {
  // Valibot leaves these keys out of its output, although the schema accepts them. As deferred shapes they count as declared.
  const skipped = deferred(() => rest);
  const object = objectOf(Object.entries(entries), shapeOfValibot);
  return { ...object, rest: (key) => (SKIPPED_KEYS.has(key) ? skipped : rest) };
}
