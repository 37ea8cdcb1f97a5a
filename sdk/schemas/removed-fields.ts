import { hasAllOf } from "./outputs.ts";
import { childPath } from "./path.ts";
import type { StandardSchema } from "./schema.ts";
import { lettersOf } from "./shapes/fit.ts";
import type { Leaf } from "./shapes/shape.ts";
import { SKIPPED_KEYS } from "./shapes/valibot.ts";
import type { Declarations } from "./suspects.ts";
import { type Container, isContainer } from "./walk.ts";

// A schema can declare a field and then remove it in a pipe or a transform. That may be a reader's convenience or a writer's
// redaction, so the field can be neither sent nor left out. An object has lost a field if its output has fewer keys, and
// fewer values too. For the input `{ id, hash }`:
//
//   Output                   Keys    Values
//   { id }                   fewer   fewer    removed
//   null                     fewer   fewer    removed
//   a string or a number     fewer   fewer    removed
//   { userId, digest }       same    same     renamed
//   { user: { id, hash } }   fewer   same     wrapped
//   { id, role }             fewer   fewer    removed, if `role` is a field that the input lacks, such as one with a default
//   a list, or a Date                         not comparable
//
// Only keys are compared, and a list counts as one value, so that a program does not start to fail when its values change.
// For the same reason, a null may be removed. It has nothing to hide, and many transforms leave out whatever is null.

/** Stands for every index in a path. */
const ANY_ITEM = Symbol();

/** The keys that lead to a removed field. */
type Path = readonly (string | typeof ANY_ITEM)[];

type Member = readonly [key: string, value: unknown];

/** Lists the keys of an object that count in a comparison. */
type KeysOf = (object: Container) => readonly string[];

/** What is known of the objects that are about to be sent. */
interface Input {
  readonly keysOf: KeysOf;
  readonly declarations: Declarations;
  readonly mayLoseNulls: boolean;
}

/**
 * Throws an Error with the path of a field that is about to be sent, although the schema removes it from its output.
 *
 * @param sent the parsed JSON, in which a key that is left out has the value undefined.
 */
export function rejectRemovedFields(
  schema: StandardSchema,
  sent: unknown,
  output: unknown,
  declarations: Declarations,
): void {
  const { vendor } = schema["~standard"] as { readonly vendor?: string };
  // A library leaves these keys out of every output, so their absence says nothing about the schema.
  const isSkipped = (key: string): boolean =>
    vendor === "valibot" ? SKIPPED_KEYS.has(key) : key === "__proto__";
  const keysOf: KeysOf = (object) =>
    Object.keys(object).filter((key) => object[key] !== undefined && !isSkipped(key));
  const path = findRemoved(sent, output, { keysOf, declarations, mayLoseNulls: true });
  if (path === undefined) return;
  const text = path.reduce<string>(
    (parent, key) => (key === ANY_ITEM ? `${parent}[*]` : childPath(parent, key)),
    "data",
  );
  throw new Error(
    `${text}: the schema declares this field, but its pipe, transform or catch removes it, so it may be private. To keep it private, remove it from both the schema and the data. To send it, publish with the schema from before that step. A catch removes it only if it is invalid.`,
  );
}

function findRemoved(sent: unknown, output: unknown, input: Input): Path | undefined {
  if (!isContainer(sent) || sent === output) return undefined;
  if (isNothing(output)) return sizeOf(sent, input.keysOf).keys > 0 ? [] : undefined;
  if (Array.isArray(sent)) {
    const path = Array.isArray(output) ? findInList(sent, output, input) : undefined;
    return path && [ANY_ITEM, ...path];
  }
  if (typeof output !== "object" && typeof output !== "function")
    return countValues(sent, input.keysOf) > 1 ? [] : undefined;
  return isPlainObject(output) ? findInObject(sent, output, input) : undefined;
}

function findInObject(sent: Container, output: Container, input: Input): Path | undefined {
  const lost: string[] = [];
  for (const key of input.keysOf(sent)) {
    if (Object.hasOwn(output, key)) {
      const path = findRemoved(sent[key], output[key], input);
      if (path !== undefined) return [key, ...path];
    } else lost.push(key);
  }
  if (lost.length === 0) return undefined;

  const gained = findGained(sent, output, input, membersOf(sent, lost));
  const newNames = findNewNames(lost, gained);
  const unmatched = lost.filter((key) => !newNames.has(key));
  const withValues = unmatched.filter((key) => sent[key] !== null);
  const lacksOnlyNulls = input.mayLoseNulls && unmatched.length > 0 && withValues.length === 0;
  if (lost.length > gained.length && !lacksOnlyNulls && countAddedValues(sent, output, input) < 0) {
    const isWrapped = (key: string): boolean =>
      gained.some((wrapper) => isContainer(output[wrapper]) && Object.hasOwn(output[wrapper], key));
    return [withValues.find((key) => !isWrapped(key)) ?? lost[0]!];
  }
  for (const [key, newName] of newNames) {
    const path = findRemoved(sent[key], output[newName], input);
    if (path !== undefined) return [key, ...path];
  }
  return undefined;
}

/** The output's new keys, without those that stand for a field that the input lacks, and so cannot replace a lost key. */
function findGained(sent: Container, output: Container, input: Input, lost: readonly Member[]): string[] {
  const added = Object.keys(output).filter((key) => !isSent(sent, key));
  if (added.length === 0) return added;
  const absent = new Set(absentFieldsOf(sent, input).map(lettersOf));
  if (absent.size === 0) return added;
  const lostValues = lost.map(([, value]) => value);
  const lostNames = new Set(lost.map(([key]) => lettersOf(key)));
  // `||` and `??` turn a value into undefined only if it is falsy.
  const mayBecomeUndefined = lostValues.some((value) => !value);
  return added.filter((key) => {
    if (lostNames.has(lettersOf(key))) return true;
    if (output[key] === undefined) return mayBecomeUndefined;
    // A transform may move a value from a field's former name to the field.
    return !absent.has(lettersOf(key)) || lostValues.some((value) => hasAllOf(output[key], value));
  });
}

/** The fields that the schema declares for an object, and that the object lacks. */
function absentFieldsOf(sent: Container, { declarations }: Input): string[] {
  const leaves = declarations.get(sent);
  // A preprocess may supply a field from other keys.
  if (leaves === undefined || leaves.isPreprocessed) return [];
  return leaves.certain.flatMap(fieldsOf).filter((name) => !isSent(sent, name));
}

/** The fields of an object, and of the object that it is piped into. */
function fieldsOf(leaf: Leaf | undefined): string[] {
  return leaf?.kind === "object" ? [...leaf.fields.keys(), ...fieldsOf(leaf.next)] : [];
}

/** Maps each lost key to its name in the output, if that is another spelling of it, or the only candidate. */
function findNewNames(lost: readonly string[], gained: readonly string[]): Map<string, string> {
  const isOnePair = lost.length === 1 && gained.length === 1;
  return isOnePair ? new Map([[lost[0]!, gained[0]!]]) : findRespellings(lost, gained);
}

function findRespellings(lost: readonly string[], gained: readonly string[]): Map<string, string> {
  const bySpelling = Map.groupBy(gained, lettersOf);
  const newNames = new Map<string, string>();
  for (const key of lost) {
    const candidates = bySpelling.get(lettersOf(key));
    if (candidates?.length === 1) newNames.set(key, candidates[0]!);
  }
  return newNames;
}

/** A transform may sort, filter or extend a list, so an item's output need not be at the item's index. */
function findInList(sent: readonly unknown[], output: readonly unknown[], input: Input): Path | undefined {
  const compare = (item: unknown, itemOutput: unknown): Path | undefined =>
    findRemoved(item, itemOutput, input);
  if (sent.length < output.length) return findUnmatched(sent, output, compare);
  if (sent.length > output.length) {
    // A null has no field to lose, so it would pass for the origin of every output.
    const origins = sent.filter((item) => item !== null);
    const outputs = output.filter((item) => !isNothing(item));
    // So would an item in which the removed field is null.
    const strict = { ...input, mayLoseNulls: false };
    return findUnmatched(outputs, origins, (itemOutput, item) => findRemoved(item, itemOutput, strict));
  }

  for (let index = 0; index < sent.length; index++) {
    const path = compare(sent[index], output[index]);
    if (path === undefined) continue;
    // Another order does not change the total of keys, and a filter further down lowers the total of items too.
    const before = sizeOf(sent, input.keysOf);
    const after = sizeOf(output, Object.keys);
    const hasLostKeys = after.keys < before.keys && after.items >= before.items;
    return hasLostKeys ? path : findUnmatched(sent, output, compare);
  }
  return undefined;
}

/** If an item shows a removed field with every one of the candidates, returns the path of such a field. */
function findUnmatched(
  items: readonly unknown[],
  candidates: readonly unknown[],
  compare: (item: unknown, candidate: unknown) => Path | undefined,
): Path | undefined {
  // Each search continues from the last match, so that a long sorted list is not searched from its start for every item.
  let at = 0;
  for (const item of items) {
    let path = compare(item, candidates[at]);
    for (let tried = 1; path !== undefined && tried < candidates.length; tried++) {
      at = (at + 1) % candidates.length;
      path = compare(item, candidates[at]);
    }
    if (path !== undefined) return path;
  }
  return undefined;
}

/**
 * The values under the keys that the output has gained, less those under the keys that it has lost, at any depth.
 *
 * @param lostAbove what the enclosing objects have lost, which may have moved here.
 */
function countAddedValues(
  sent: unknown,
  output: unknown,
  input: Input,
  lostAbove: readonly Member[] = [],
): number {
  if (!isPlainObject(sent) || !isPlainObject(output)) return 0;
  const keys = input.keysOf(sent);
  const lost = keys.filter((key) => !Object.hasOwn(output, key));
  const allLost = [...lostAbove, ...membersOf(sent, lost)];
  const unmatched = new Set(findGained(sent, output, input, allLost));
  const newNames = findRespellings(lost, [...unmatched]);
  let added = 0;
  for (const key of keys) {
    const newName = newNames.get(key);
    if (Object.hasOwn(output, key)) added += countAddedValues(sent[key], output[key], input, allLost);
    else if (newName !== undefined && unmatched.delete(newName))
      added += countAddedValues(sent[key], output[newName], input, allLost);
    else added -= countValues(sent[key], input.keysOf);
  }
  for (const key of unmatched) added += countValues(output[key], Object.keys);
  return added;
}

/** Counts the values in nested objects. A list is one value, whatever its length. `seen` ends a cycle. */
function countValues(value: unknown, keysOf: KeysOf, seen: Set<unknown> = new Set()): number {
  if (!isPlainObject(value)) return 1;
  if (seen.has(value)) return 0;
  seen.add(value);
  return keysOf(value).reduce((sum, key) => sum + countValues(value[key], keysOf, seen), 0);
}

/** Counts the keys of all the objects in a value, and the items of all its lists. */
function sizeOf(root: object, keysOf: KeysOf): { keys: number; items: number } {
  const size = { keys: 0, items: 0 };
  // A Set visits what is added during the loop, and each value once.
  const containers = new Set([root as Container]);
  for (const container of containers) {
    const keys = keysOf(container);
    size[Array.isArray(container) ? "items" : "keys"] += keys.length;
    for (const key of keys) if (isContainer(container[key])) containers.add(container[key]);
  }
  return size;
}

function membersOf(object: Container, keys: readonly string[]): Member[] {
  return keys.map((key) => [key, object[key]]);
}

function isSent(sent: Container, key: string): boolean {
  return Object.hasOwn(sent, key) && sent[key] !== undefined;
}

function isNothing(value: unknown): value is null | undefined {
  return value === null || value === undefined;
}

/** Unlike a comparison with `Object.prototype`, this also works under Jest. */
function isPlainObject(value: unknown): value is Container {
  if (!isContainer(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}
