import type { StandardSchema } from "../schema.ts";

/**
 * What a schema declares about its input, in the same terms for every library. A shape has no rules such as a minimum
 * length, so it may accept a value that the schema rejects. It must not reject a value that the schema accepts.
 */
export type Shape =
  | Leaf
  | { readonly kind: "scalar"; readonly accepts: (value: unknown) => boolean }
  | Union
  | { readonly kind: "intersection"; readonly parts: readonly Shape[] }
  /** `next` validates the output of `first`, which a function may have changed in between. */
  | { readonly kind: "pipe"; readonly first: Shape; readonly next: Shape }
  /** A value that `inner` rejects is replaced, as with zod's `catch`. */
  | { readonly kind: "fallback"; readonly inner: Shape }
  /** A shape that is read only when it is needed, because a schema can contain itself. */
  | { readonly kind: "deferred"; readonly resolve: (value: unknown) => Shape };

/** A shape that describes the members of an object or an array. */
export type Leaf = { readonly kind: "any" } | ObjectShape | ArrayShape;

/** An object with named fields, a record, or both. */
export interface ObjectShape {
  readonly kind: "object";
  readonly fields: ReadonlyMap<string, Shape>;
  /** The shape of the value of a key that is no field, or undefined if the schema does not declare that key. */
  readonly rest: (key: string) => Shape | undefined;
  /** The object that validates this one's output, if no function comes in between. */
  readonly next?: ObjectShape;
}

interface ArrayShape {
  readonly kind: "array";
  /** The first items, in a tuple. */
  readonly items: readonly Shape[];
  readonly rest: Shape | undefined;
}

/** The validator takes the first branch that accepts the value. */
export interface Union {
  readonly kind: "union";
  readonly branches: readonly Shape[];
  /** The schema of each branch, if the library lets it run on its own. */
  readonly validators?: readonly StandardSchema[];
}

/** Accepts every value. It also stands for any part of a schema that the SDK does not recognise. */
export const ANY: Leaf = { kind: "any" };
/** Accepts no JSON value. */
export const NEVER: Shape = { kind: "scalar", accepts: () => false };
/** Converts whatever it gets to a scalar. */
export const COERCED: Shape = { kind: "scalar", accepts: () => true };

/** Accepts the values for which `typeof` returns one of these names. */
export function scalarOf(...types: readonly string[]): Shape {
  return { kind: "scalar", accepts: (value) => types.includes(typeof value) };
}

/** Accepts exactly these values. `undefined` stands for a missing key. */
export function literalOf(...values: readonly unknown[]): Shape {
  return { kind: "scalar", accepts: (value) => values.includes(value) };
}

/** Accepts these values besides those of `shape`. `undefined` makes a field optional. */
export function orLiteral(shape: Shape, ...values: readonly unknown[]): Shape {
  return shape === ANY ? ANY : { kind: "union", branches: [shape, literalOf(...values)] };
}

/** An object with these fields, each of which is read on first use. `rest` is the shape of every other key's value. */
export function objectOf<Field>(
  fields: Iterable<readonly [string, Field]>,
  read: (field: Field) => Shape,
  rest?: Shape,
): ObjectShape {
  const entries = Array.from(fields, ([name, field]) => [name, deferred(() => read(field))] as const);
  return { kind: "object", fields: new Map(entries), rest: () => rest };
}

/** Validates with `first` and then with `next`. `isDirect` says that no function changes the value in between. */
export function pipeOf(first: Shape, next: Shape, isDirect?: boolean): Shape {
  if (isDirect && first.kind === "object" && next.kind === "object") first = { ...first, next };
  return next === ANY ? first : { kind: "pipe", first, next };
}

/** Calls `read` once, on first use. */
export function deferred(read: () => Shape): Shape {
  let shape: Shape | undefined;
  return { kind: "deferred", resolve: () => (shape ??= readOrAny(read)) };
}

/** Makes a reader return the same shape for the same schema, and `ANY` if it fails. */
export function cached<Schema extends object>(read: (schema: Schema) => Shape): (schema: Schema) => Shape {
  const shapes = new WeakMap<Schema, Shape>();
  return (schema) => {
    let shape = shapes.get(schema);
    if (shape === undefined) {
      shape = readOrAny(() => read(schema));
      shapes.set(schema, shape);
    }
    return shape;
  };
}

/** Returns `ANY` if `read` throws, as it may with a release of a library whose schemas have another structure. */
export function readOrAny(read: () => Shape): Shape {
  try {
    return read();
  } catch {
    return ANY;
  }
}
