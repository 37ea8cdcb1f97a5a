import { unescape } from "node:querystring";

import { isObject } from "../files/exact-json.ts";

/** A schema that is an object. */
export type Schema = Record<string, unknown>;

/** A schema within a document. */
export interface Subschema {
  readonly schema: Schema;
  /** Where it is, as a URI fragment such as `#/properties/id`. */
  readonly pointer: string;
  /** The URI against which its $ref is resolved. */
  readonly base: string;
}

/** The subschemas of a document, and what a $ref can point to in it. */
export interface SchemaIndex {
  readonly subschemas: readonly Subschema[];
  /** Whether the document, or a part of it, has this URI. The fragment is ignored. */
  has(uri: string): boolean;
  /** The value at an absolute URI, whose fragment is a JSON pointer or an anchor. */
  find(uri: string): { readonly value: unknown; readonly pointer: string } | undefined;
}

/** A $ref or an $id in these is data. */
const DATA = new Set(["const", "enum", "default", "example", "examples", "dependentRequired"]);
/** The members of these have names that users choose. `schemas` is OpenAPI's. */
const BY_NAME = new Set(
  "properties patternProperties dependencies dependentSchemas $defs definitions schemas".split(" "),
);

/** Indexes a document. @param location its URI, if it has no $id. */
export function indexSchema(root: unknown, location: string = "file:///schema.json"): SchemaIndex {
  const subschemas = [...walk(root, "#", location)];
  const named = new Map([[location, { value: root, pointer: "#" }]]);
  for (const { schema, pointer, base } of subschemas) {
    const { $id, $anchor, $dynamicAnchor } = schema;
    const anchors = [$anchor, $dynamicAnchor, typeof $id === "string" ? $id.split("#")[1] : undefined];
    const names = anchors.flatMap((anchor) => (typeof anchor === "string" ? `${base}#${anchor}` : []));
    for (const name of [base, ...names]) named.getOrInsert(name, { value: schema, pointer });
  }
  return {
    subschemas,
    has: (uri) => named.has(withoutFragment(uri)),
    find(uri) {
      const fragment = uri.split("#")[1] ?? "";
      const [anchor, ...tokens] = fragment.split("/");
      if (anchor !== "") return named.get(uri);
      const start = named.get(withoutFragment(uri));
      const value = tokens.reduce(memberAt, start?.value);
      return value === undefined ? undefined : { value, pointer: start!.pointer + fragment };
    },
  };
}

/** The absolute form of a reference. It is returned as it is if it has none, as with a path against a URN. */
export function resolveUri(reference: string, base: string): string {
  return URL.parse(reference, base)?.href ?? reference;
}

/** A URI up to its "#". */
export function withoutFragment(uri: string): string {
  return uri.split("#")[0]!;
}

function* walk(value: unknown, pointer: string, outerBase: string): Generator<Subschema> {
  if (Array.isArray(value))
    for (const [index, each] of value.entries()) yield* walk(each, `${pointer}/${index}`, outerBase);
  if (!isObject(value)) return;
  const { $id } = value;
  const base = typeof $id === "string" ? withoutFragment(resolveUri($id, outerBase)) : outerBase;
  yield { schema: value, pointer, base };
  for (const [keyword, member] of Object.entries(value)) {
    const at = `${pointer}/${toToken(keyword)}`;
    if (BY_NAME.has(keyword) && isObject(member))
      for (const [name, each] of Object.entries(member)) yield* walk(each, `${at}/${toToken(name)}`, base);
    else if (!DATA.has(keyword)) yield* walk(member, at, base);
  }
}

function toToken(key: string): string {
  return encodeURIComponent(key.toWellFormed().replaceAll("~", "~0").replaceAll("/", "~1")).replaceAll(
    "%24",
    "$",
  );
}

function memberAt(parent: unknown, token: string): unknown {
  const key = unescape(token).replaceAll("~1", "/").replaceAll("~0", "~");
  return typeof parent === "object" && parent !== null && Object.hasOwn(parent, key)
    ? (parent as Schema)[key]
    : undefined;
}
