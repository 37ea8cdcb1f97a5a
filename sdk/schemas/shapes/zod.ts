import type { StandardSchema } from "../schema.ts";
import {
  ANY,
  cached,
  COERCED,
  deferred,
  literalOf,
  NEVER,
  objectOf,
  orLiteral,
  pipeOf,
  scalarOf,
  type Shape,
} from "./shape.ts";

/** A schema of zod 4 or zod/mini, which has `_zod`, or of zod 3. */
export interface ZodSchema extends StandardSchema {
  readonly _zod?: { readonly def: Definition };
  readonly _def: Definition;
  readonly shape: Readonly<Record<string, ZodSchema>>;
}

/** The members of all kinds of definitions. Each kind has only a few of them. */
interface Definition {
  /** The kind in zod 3, such as "ZodArray". */
  readonly typeName?: string;
  /** The kind in zod 4, such as "array". In zod 3, the schema of an array's items, or the schema that has a brand. */
  readonly type: string | ZodSchema;
  readonly coerce?: boolean;
  readonly value?: unknown;
  readonly values?: readonly unknown[];
  readonly entries?: object;
  readonly catchall?: ZodSchema;
  readonly unknownKeys?: string;
  readonly valueType: ZodSchema;
  readonly element?: ZodSchema;
  readonly items: readonly ZodSchema[];
  readonly rest?: ZodSchema | null;
  readonly options: readonly ZodSchema[];
  readonly left: ZodSchema;
  readonly right: ZodSchema;
  readonly innerType: ZodSchema;
  readonly in: ZodSchema;
  readonly out: ZodSchema;
  /** The function between the two stages of a codec. */
  readonly transform?: unknown;
  readonly schema: ZodSchema;
  readonly effect: { readonly type: string };
  getter(): ZodSchema;
}

/** Reads the structure of a schema of zod 3, zod 4 or zod/mini. */
export const shapeOfZod: (schema: ZodSchema) => Shape = cached(read);

function read(schema: ZodSchema): Shape {
  const def = schema._zod?.def ?? schema._def;
  if (def.coerce) return COERCED;
  const kind = def.typeName?.slice("Zod".length).toLowerCase() ?? def.type;
  switch (kind) {
    case "string":
    case "number":
    case "boolean":
      return scalarOf(kind);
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
    case "enum":
    case "nativeenum":
      return literalOf(...Object.values(def.entries ?? def.values ?? [def.value]));
    case "object":
      return objectOf(Object.entries(schema.shape), shapeOfZod, restOf(def));
    case "record":
      return objectOf([], shapeOfZod, shapeOfZod(def.valueType));
    case "array":
      return { kind: "array", items: [], rest: shapeOfZod(def.element ?? (def.type as ZodSchema)) };
    case "tuple":
      return {
        kind: "array",
        items: def.items.map(shapeOfZod),
        rest: def.rest ? shapeOfZod(def.rest) : undefined,
      };
    case "union":
    case "discriminatedunion":
      return { kind: "union", branches: def.options.map(shapeOfZod), validators: def.options };
    case "intersection":
      return { kind: "intersection", parts: [shapeOfZod(def.left), shapeOfZod(def.right)] };
    case "optional":
    case "default":
    case "prefault":
      return orLiteral(shapeOfZod(def.innerType), undefined);
    case "nullable":
      return orLiteral(shapeOfZod(def.innerType), null);
    case "readonly":
    case "nonoptional":
      return shapeOfZod(def.innerType);
    case "branded":
      return shapeOfZod(def.type as ZodSchema);
    case "catch":
      return { kind: "fallback", inner: shapeOfZod(def.innerType) };
    case "lazy":
      return deferred(() => shapeOfZod(def.getter()));
    case "pipe":
    case "pipeline": {
      // `z.json()` says no more about fields than `z.unknown()` does, so the next stage decides which keys count.
      const first = isAnyJson(def.in) ? ANY : shapeOfZod(def.in);
      const isDirect = "shape" in def.in && !def.transform;
      return pipeOf(first, shapeOfZod(def.out), isDirect);
    }
    case "effects":
      return def.effect.type === "preprocess" ? pipeOf(ANY, shapeOfZod(def.schema)) : shapeOfZod(def.schema);
    default:
      return ANY;
  }
}

/** Recognises `z.json()`, which is a lazy union that has a record of itself. */
function isAnyJson(schema: ZodSchema): boolean {
  const def = schema._zod?.def;
  if (def?.type !== "lazy") return false;
  const union = def.getter()._zod!.def;
  return union.type === "union" && union.options.some((option) => option._zod!.def.valueType === schema);
}

function restOf({ catchall, unknownKeys }: Definition): Shape | undefined {
  // In zod 3, every object has a catchall, which is `never` by default.
  const rest = catchall === undefined ? NEVER : shapeOfZod(catchall);
  if (rest !== NEVER) return rest;
  return unknownKeys === "passthrough" ? ANY : undefined;
}
