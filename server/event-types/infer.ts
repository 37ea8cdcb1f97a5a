import { fullFormats } from "ajv-formats/dist/formats.js";
import { typeOf } from "#json-schema/type-of.ts";

type Schema = Readonly<Record<string, unknown>>;
type Members = ReadonlyMap<string, readonly unknown[]>;

/** Values nested more deeply are not described. */
const MAX_DEPTH = 16;
/** An object with more distinct keys is a map, whatever they look like. */
const MAX_PROPERTIES = 500;
const DATE_TIME = fullFormats["date-time"] as { readonly validate: (text: string) => boolean };
/** Numbers, dates, addresses of hosts and mailboxes, URLs, UUIDs, hashes, and ids such as user_123. */
const ID = /^-?\d[\d.:TZ-]*$|.@.+\.|:\/\/|[_:-]\d{3}|\d(\D*\d){4}/;

/**
 * Returns the text of a JSON Schema that all the values match. It has their types and member names, and none of their
 * content. Levels are left out from the bottom until it fits in `maxBytes`.
 */
export function inferSchema(values: readonly unknown[], maxBytes: number): string {
  for (let depth = MAX_DEPTH; ; depth = Math.floor(depth / 2)) {
    const schema = { $schema: "https://json-schema.org/draft/2020-12/schema", ...describe(values, depth) };
    const text = JSON.stringify(schema, null, 2);
    if (Buffer.byteLength(text) <= maxBytes || depth === 0) return text;
  }
}

/**
 * Returns JSON texts from all over the list that have about `maxValues` values together. The time and memory that inference
 * takes depend on that number, which for the same size can differ a hundredfold.
 */
export function thinOut(texts: readonly string[], maxValues: number): readonly string[] {
  const counts = texts.map((text) => text.length - text.replace(/[,[{]/g, "").length + 1);
  const share = maxValues / counts.reduce((sum, count) => sum + count, 0);
  let allowance = 0;
  return texts.filter((_, index) => {
    const isKept = allowance >= 0;
    allowance += counts[index]! * (share - Number(isKept));
    return isKept;
  });
}

function describe(values: readonly unknown[], depth: number): Schema {
  const byType = Map.groupBy(values, typeOf);
  if (byType.has("number")) byType.delete("integer");
  const types = [...byType.keys()].filter((type) => type !== "null").toSorted();
  // A member that was always null says nothing about what it holds when it is set.
  if (types.length === 0) return {};
  if (byType.has("null")) types.push("null");
  const strings = byType.get("string") as string[] | undefined;
  const elements = depth > 0 ? (byType.get("array")?.flat() ?? []) : [];
  const objects = depth > 0 ? ((byType.get("object") ?? []) as object[]) : [];
  return {
    type: types.length === 1 ? types[0] : types,
    ...(strings?.every((text) => text[10] === "T" && DATE_TIME.validate(text)) && { format: "date-time" }),
    ...(elements.length > 0 && { items: describe(elements, depth - 1) }),
    ...describeMembers(objects, depth - 1),
  };
}

function describeMembers(objects: readonly object[], depth: number): Schema {
  const members = new Map<string, unknown[]>();
  for (const object of objects) {
    for (const [key, value] of Object.entries(object)) members.getOrInsert(key, []).push(value);
  }
  if (members.size === 0) return {};
  if (isMap(members, objects.filter((object) => Object.keys(object).length > 0).length))
    return { additionalProperties: describe([...members.values()].flat(), depth) };
  const required = [...members.keys()].filter((key) => members.get(key)!.length === objects.length);
  return {
    properties: Object.fromEntries([...members].map(([key, values]) => [key, describe(values, depth)])),
    ...(required.length > 0 && { required }),
  };
}

/** Whether the keys are data and not the names of fields: most look like ids, or there are many and they rarely recur. */
function isMap(members: Members, objects: number): boolean {
  const count = (test: (key: string, share: number) => boolean): number =>
    [...members].filter(([key, values]) => test(key, values.length / objects)).length;
  // A digit alone is no sign of an id, as in line1 and sha256, unless the key changes from one object to the next.
  const ids = count((key, share) => ID.test(key.slice(0, 100)) || (/\d/.test(key) && share <= 0.5));
  const isScattered = members.size >= 20 && count((_, share) => share > 0.5) === 0;
  return (
    members.size > MAX_PROPERTIES ||
    ids > members.size / 2 ||
    (isScattered && count((_, share) => share <= 0.1) > members.size * 0.8)
  );
}
