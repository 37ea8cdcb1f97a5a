import { type Schema } from "#core/openapi.ts";
import { FLAGS, restorePattern } from "../flagged-patterns.ts";
import { canonicalText } from "../keywords.ts";
import { isAssertion } from "../not-a-schema.ts";
import { HASH, OMITTED_HERE } from "../omitted-rules.ts";
import { FIELDS, VALUES } from "../protobuf-fields.ts";
import { typeOf } from "../type-of.ts";

/** A part of a schema cannot be compared. The message is a sentence that says why. */
export class NotComparableError extends Error {
  override readonly name = "NotComparableError";
}

/** A parsed schema. Its methods throw NotComparableError. */
export interface Document {
  readonly root: unknown;
  /** The digits of the numbers that parsing may have rounded. */
  readonly longNumbers: ReadonlyMap<number, string>;
  /** What a $ref points to. */
  resolve(ref: string): unknown;
  /** Follows references for as long as a subschema is nothing but one. */
  follow(schema: unknown): unknown;
  /** The alternatives that a subschema allows. Each has at most one type, and no $ref, allOf, anyOf, oneOf or const. */
  alternativesOf(schema: unknown): readonly Schema[];
}

/** Marks an alternative that comes from `oneOf`, and so must be the only one that matches. */
export const EXCLUSIVE = "x-exclusive";

const MAX_DEPTH = 32;
const MAX_ALTERNATIVES = 2_000;
const MAX_STEPS = 500_000;
const MODIFIERS = new Set([
  ..."then else additionalItems minContains maxContains nullable default contentEncoding".split(" "),
  FIELDS,
  VALUES,
  FLAGS,
  OMITTED_HERE,
  HASH,
  EXCLUSIVE,
]);
const DATA = new Set(["const", "enum", "default", FIELDS, VALUES]);
const BY_NAME = /^(properties|patternProperties|dependencies|dependentSchemas|dependentRequired)$/;
/** Keywords whose meaning depends on others beside them, so that those of two subschemas cannot be put together. */
const RELATED = [
  [/^(additional|unevaluated)Properties$/, /^(properties|patternProperties)$/],
  [/^(items|additionalItems|unevaluatedItems)$/, /^prefixItems$/],
  [/^(then|else)$/, /^if$/],
] as const;

/** The keywords of these subschemas that matter to a reader, unlike `description`. */
export function keywordsOf(...schemas: readonly Schema[]): readonly string[] {
  const keys = new Set(schemas.flatMap((schema) => Object.keys(schema)));
  return [...keys].filter((key) => isAssertion(key) || MODIFIERS.has(key));
}

/** Parses a valid schema, without the keywords in `ignored`. */
export function parseDocument(text: string, ignored: readonly string[]): Document {
  const longNumbers = new Map<number, string>();
  let ids = 0;
  let steps = 0;
  const root = JSON.parse(text, (key, parsed: unknown, { source }) => {
    if (typeof parsed === "number" && source!.length > 15) longNumbers.set(parsed, source!);
    if (key === "$id" && typeof parsed === "string") ids += 1;
    const value = restorePattern(parsed);
    if (typeOf(value) === "object")
      for (const each of ignored) delete (value as Record<string, unknown>)[each];
    return value;
  }) as Schema;
  // Below another $id, "#" no longer means the root.
  const hasInnerId = ids > (root["$id"] === undefined ? 0 : 1);

  function resolve(ref: string): unknown {
    let target: unknown = /^#(\/|$)/.test(ref) && !hasInnerId ? root : undefined;
    for (const token of ref.split("/").slice(1)) {
      const key = decodeURIComponent(token).replaceAll("~1", "/").replaceAll("~0", "~");
      target = (target as Schema | undefined)?.[key];
    }
    if (target !== undefined) return target;
    throw new NotComparableError(`The reference ${JSON.stringify(ref)} depends on an $id or an anchor.`);
  }

  function follow(value: unknown, depth = 0): unknown {
    const schema = value as Schema;
    const isReference = keywordsOf(schema).join() === "$ref" && depth < MAX_DEPTH;
    return isReference ? follow(resolve(schema.$ref!), depth + 1) : value;
  }

  function expand(value: unknown, depth: number): readonly Schema[] {
    if (typeof value === "boolean") return value ? [{}] : [];
    if (depth > MAX_DEPTH || (steps += 1) > MAX_STEPS) throw new NotComparableError("It is too complex.");
    const { $ref, allOf = [], anyOf, oneOf, ...own } = value as Schema;
    const inner = (each: unknown): readonly Schema[] => expand(each, depth + 1);
    const parts = [...allOf, ...($ref === undefined ? [] : [resolve($ref)])].map(inner);
    if (anyOf !== undefined) parts.push(anyOf.flatMap(inner));
    if (Array.isArray(oneOf)) parts.push(oneOf.flatMap(inner), [{ [EXCLUSIVE]: true }]);
    return parts.reduce((all, part) => {
      if (all.length * part.length > MAX_ALTERNATIVES) throw new NotComparableError("It is too complex.");
      return all.flatMap((a) => part.flatMap((b) => intersect(a, b)));
    }, splitByType(own));
  }

  return { root, longNumbers, resolve, follow, alternativesOf: (schema) => expand(schema, 0) };
}

/** Whether subschemas of two documents are written alike, apart from annotations and the names of references. */
export function areAlike(before: Document, after: Document, was: unknown, is: unknown): boolean {
  const seen = new Map<unknown, Set<unknown>>();
  const pairs: [unknown, unknown][] = [[was, is]];
  // The list grows during the loop.
  for (const pair of pairs) {
    const [a, b] = pair as [Schema, Schema];
    if (typeOf(a) !== typeOf(b) || (typeof a !== "object" && a !== b)) return false;
    if (typeof a !== "object" || a === null || seen.get(a)?.has(b)) continue;
    seen.getOrInsert(a, new Set()).add(b);
    for (const key of Array.isArray(a) ? ["length", ...Object.keys(a)] : keywordsOf(a, b)) {
      const [x, y] = [a[key], b[key]] as [Schema | undefined, Schema | undefined];
      if (x === undefined || y === undefined || /^\$(dynamic|recursive)Ref$/.test(key)) return false;
      if (key === "$ref") pairs.push([before.resolve(a.$ref!), after.resolve(b.$ref!)]);
      else if (DATA.has(key)) pairs.push([canonicalText(x), canonicalText(y)]);
      else if (BY_NAME.test(key)) for (const name in { ...x, ...y }) pairs.push([x[name], y[name]]);
      else pairs.push([x, y]);
    }
  }
  return true;
}

function splitByType({ type, nullable, const: constant, ...rest }: Schema): readonly Schema[] {
  const types = type === undefined ? undefined : [...new Set([type, nullable === true ? "null" : []].flat())];
  const values =
    constant === undefined
      ? rest.enum
      : (rest.enum ?? [constant]).filter((each) => canonicalText(each) === canonicalText(constant));
  if (values === undefined) return types?.map((each) => ({ ...rest, type: each })) ?? [rest];
  const kindOf = (value: unknown): string => typeOf(value).replace("integer", "number");
  const allowed = values.filter(
    (each) => !types || types.includes(typeOf(each)) || types.includes(kindOf(each)),
  );
  return Array.from(Map.groupBy(allowed, kindOf), ([kind, all]) => ({ ...rest, type: kind, enum: all }));
}

/** One schema for the values that match both, or none if their types differ. */
function intersect(a: Schema, b: Schema): readonly Schema[] {
  const types = [...new Set([a.type ?? [], b.type ?? []].flat())].toSorted();
  if (types.length > 1 && types.join() !== "integer,number") return [];
  const has = (schema: Schema, keyword: RegExp): boolean =>
    Object.keys(schema).some((key) => keyword.test(key));
  const conflicts = (key: string): boolean =>
    key in b && !/^(type|properties|required)$/.test(key) && canonicalText(a[key]) !== canonicalText(b[key]);
  if (
    keywordsOf(a).some(conflicts) ||
    RELATED.some(([x, y]) => (has(a, x) && has(b, y)) || (has(a, y) && has(b, x)))
  )
    throw new NotComparableError("It combines subschemas whose rules overlap.");
  const properties = new Map(Object.entries(a.properties ?? {}));
  for (const [name, each] of Object.entries(b.properties ?? {}))
    properties.set(name, properties.has(name) ? { allOf: [properties.get(name)!, each] } : each);
  return [
    {
      ...a,
      ...b,
      ...(types.length > 0 && { type: types[0]! }),
      ...(properties.size > 0 && { properties: Object.fromEntries(properties) }),
      ...(a.required && b.required && { required: [...a.required, ...b.required] }),
    },
  ];
}
