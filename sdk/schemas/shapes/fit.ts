import type { StandardSchema } from "../schema.ts";
import { readStandard } from "../standard.ts";
import { type Container, isContainer } from "../walk.ts";
import type { Shape, Union } from "./shape.ts";

/** How many levels of members are compared. In a recursive union, each level multiplies the work. */
const MAX_DEPTH = 3;

/** The branches of a union that may accept a value, in their order. */
export interface Fit {
  readonly branches: readonly Shape[];
  /** Whether the validator is known to take the first of them. */
  readonly takesFirst: boolean;
}

/**
 * Excludes the branches of a union that reject a value. It tries three tests, cheapest first, until only one branch is left:
 * the value's own type, the types of its members, and each branch's validator. A test that would exclude every branch excludes
 * none, because a function may change the value before the union gets it.
 */
export function fitOf(union: Union, value: Container, isPreprocessed: boolean): Fit {
  let { branches } = union;
  for (const depth of [0, MAX_DEPTH]) {
    const fitting = branches.filter((branch) => mayAccept(branch, value, depth, isPreprocessed));
    if (fitting.length === 0) return { branches, takesFirst: false };
    if (fitting.length === 1) return { branches: fitting, takesFirst: true };
    branches = fitting;
  }
  const { validators } = union;
  // After preprocessing, a branch gets another value than this one.
  if (validators === undefined || isPreprocessed) return { branches, takesFirst: false };
  const json = JSON.stringify(value);
  const accepting = union.branches.filter(
    (branch, index) => branches.includes(branch) && accepts(validators[index]!, json),
  );
  return accepting.length > 0 ? { branches: accepting, takesFirst: true } : { branches, takesFirst: false };
}

/** Whether a shape accepts a value, as far as `depth` levels of its members show. `undefined` stands for a missing key. */
export function mayAccept(shape: Shape, value: unknown, depth: number, isPreprocessed: boolean): boolean {
  const acceptsValue = (other: Shape): boolean => mayAccept(other, value, depth, isPreprocessed);
  const acceptsMember = (other: Shape | undefined, member: unknown): boolean =>
    other === undefined || mayAccept(other, member, depth - 1, isPreprocessed);
  switch (shape.kind) {
    case "any":
    case "fallback":
      return true;
    case "scalar":
      return shape.accepts(value);
    case "union":
      return shape.branches.some(acceptsValue);
    case "intersection":
      return shape.parts.every(acceptsValue);
    case "pipe":
      return acceptsValue(shape.first);
    case "deferred":
      return acceptsValue(shape.resolve(value));
    case "array":
      if (!Array.isArray(value)) return false;
      return (
        depth === 0 || value.every((item, index) => acceptsMember(shape.items[index] ?? shape.rest, item))
      );
    case "object": {
      if (!isContainer(value) || Array.isArray(value)) return false;
      if (depth === 0) return true;
      const keys = Object.keys(value);
      for (const [name, field] of shape.fields) {
        let key = Object.hasOwn(value, name) ? name : undefined;
        if (key === undefined && isPreprocessed) key = findRespelled(name, keys);
        const member = key === undefined ? undefined : value[key];
        if (!acceptsMember(field, member)) return false;
      }
      return keys.every((key) => shape.fields.has(key) || acceptsMember(shape.rest(key), value[key]));
    }
  }
}

/** Finds the name that differs only in its case and separators, as `userId` does from `user_id`. */
export function findRespelled(name: string, names: Iterable<string>): string | undefined {
  const letters = lettersOf(name);
  for (const other of names) if (lettersOf(other) === letters) return other;
  return undefined;
}

/** A name without its case and separators. */
export function lettersOf(name: string): string {
  return name.replaceAll(/[-_ ]/g, "").toLowerCase();
}

function accepts(validator: StandardSchema, json: string): boolean {
  try {
    readStandard(validator, JSON.parse(json));
    return true;
  } catch {
    return false;
  }
}
