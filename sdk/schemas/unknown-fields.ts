import { findLargeNumbers, parseKeepingDigits } from "./integers.ts";
import { childPath, classOf } from "./path.ts";
import type { StandardSchema } from "./schema.ts";
import { readStandard } from "./standard.ts";
import type { Container } from "./walk.ts";

// A Standard Schema does not list its fields, and its output cannot be sent, because readers would transform it again.
// So the validator is asked which keys make no difference to its output.

/** Each path costs a validation. */
const MAX_PATHS = 1_000;
/** A field rejects this value or reads it differently, which tells a field that has its default from an unknown key. */
const UNEXPECTED = [{}];

/** A key that the validator's output lacks at the same place. All the items of a list share one `path`. */
interface Suspect {
  readonly parent: Container;
  readonly key: string;
  readonly path: string;
}

/**
 * Returns JSON text without the keys that the schema ignores, and the paths of those keys. Throws an Error if the text
 * does not fit the schema.
 */
export function withoutUnknownFields(
  schema: StandardSchema,
  text: string,
): { text: string; paths: string[] } {
  // Changing a suspect adds no large number, so one search for them is usually enough.
  const hasLargeNumbers = findLargeNumbers(text).length > 0;
  const read = (json: string): unknown => readStandard(schema, JSON.parse(json), hasLargeNumbers ? json : "");
  const output = read(text);
  // The validator may have changed its own copy. A rounded integer would change every output, and so hide the unknown keys.
  const input: unknown = hasLargeNumbers ? parseKeepingDigits(text) : JSON.parse(text);
  const paths = new Set<string>();
  let remaining = text;

  /** Returns the text in which the suspects have this value, or undefined if that changes the output. */
  function tryValue(suspects: readonly Suspect[], value: unknown): string | undefined {
    for (const { parent, key } of suspects) parent[key] = value;
    try {
      const json = JSON.stringify(input);
      const changed = read(json);
      return isSame(output, changed, output) || isSame(output, changed, read(text)) ? json : undefined;
    } catch {
      return undefined;
    }
  }
  function remove(suspects: readonly Suspect[]): boolean {
    const values = suspects.map(({ parent, key }) => parent[key]);
    const without = tryValue(suspects, UNEXPECTED) && tryValue(suspects, undefined);
    const isUnknown = without !== undefined;
    if (isUnknown) remaining = without;
    for (const [at, { parent, key, path }] of suspects.entries())
      if (isUnknown) paths.add(path);
      else parent[key] = values[at];
    return isUnknown;
  }

  let suspects = findSuspects(input, output, "data", []);
  while (suspects.length > 0 && !remove(suspects)) {
    const byPath = new Map<string, Suspect[]>();
    for (const each of suspects) if (!byPath.get(each.path)?.push(each)) byPath.set(each.path, [each]);
    if (byPath.size > MAX_PATHS)
      throw new Error(
        `data: the schema transforms more than ${MAX_PATHS} keys, which is too many to find the unknown ones. Publish with a schema that lacks the transform.`,
      );
    suspects = [];
    // A field that a transform has renamed can have unknown keys of its own.
    for (const group of byPath.values())
      if (!remove(group))
        for (const { parent, key, path } of group) findSuspects(parent[key], undefined, path, suspects);
  }
  return { text: remaining, paths: [...paths] };
}

function findSuspects(input: unknown, output: unknown, path: string, found: Suspect[]): Suspect[] {
  if (!isObject(input)) return found;
  const kept = isObject(output) ? output : {};
  if (Array.isArray(input))
    for (const [index, item] of input.entries()) findSuspects(item, kept[index], `${path}[*]`, found);
  else
    for (const key of Object.keys(input))
      if (!Object.hasOwn(kept, key)) found.push({ parent: input, key, path: childPath(path, key) });
      else if (isObject(input[key])) findSuspects(input[key], kept[key], childPath(path, key), found);
  return found;
}

/**
 * Whether `changed` equals `first`, apart from the values that differ in `again`, a later output for the same input as
 * `first`. Such a value is a default like the current time or a random id.
 */
function isSame(first: unknown, changed: unknown, again: unknown, seen = new Set<unknown>()): boolean {
  // JSON.stringify writes -0 as 0, which Object.is alone would take for a change.
  if (first === changed || Object.is(first, changed) || seen.has(first)) return true;
  if (!isObject(first) || !isObject(changed)) return !Object.is(first, again);
  seen.add(first);
  const [a, b, c] = [membersOf(first), membersOf(changed), membersOf(Object(again) as Container)];
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => isSame(a[key], b[key], c[key], seen));
}

function membersOf(value: Container): Container {
  if (typeof value["toJSON"] === "function") return { json: value["toJSON"]() };
  if (value.constructor === Object) return value;
  return ["Map", "Set"].includes(classOf(value))
    ? { items: Array.from(value as unknown as Set<unknown>) }
    : value;
}

function isObject(value: unknown): value is Container {
  return typeof value === "object" && value !== null;
}
