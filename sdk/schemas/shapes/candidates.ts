import type { Container } from "../walk.ts";
import { findRespelled, fitOf } from "./fit.ts";
import { ANY, type Leaf, type Shape } from "./shape.ts";

// Follows a schema's shape through a value, to say what the schema declares about each key. For example, both branches of
// `union([object({ id }), object({ id, currency })])` accept `{ id, currency, hash }`. The validator takes the first, which is
// therefore certain, while the second is only possible. So `id` is declared, `currency` is disputed, and `hash` is undeclared.

/** The shapes that describe one value. */
export interface Candidates<Kind extends Shape = Shape> {
  /** The shapes that the validator is known to apply. */
  readonly certain: readonly Kind[];
  /** The other branches of unions that may accept the value. */
  readonly possible: readonly Kind[];
  /** Whether a function may rename, drop or change keys before these shapes get the value. */
  readonly isPreprocessed: boolean;
}

/** What a schema says about a key. */
export type Claim =
  /** It is a field, or a key of a record whose values have a type. */
  | "declared"
  /** The schema accepts any key here, with any value. */
  | "allowed"
  /** Only some of the branches that accept the value have the key. */
  | "disputed"
  | "undeclared";

/** Resolves unions and wrappers to the shapes that describe the members of this value. */
export function leavesOf(candidates: Candidates, value: Container): Candidates<Leaf> {
  const certain: Leaf[] = [];
  const possible: Leaf[] = [];
  let { isPreprocessed } = candidates;

  function add(shape: Shape, leaves: Leaf[]): void {
    switch (shape.kind) {
      case "scalar":
        return;
      case "deferred":
        return add(shape.resolve(value), leaves);
      case "fallback":
        return add(shape.inner, leaves);
      case "intersection":
        for (const part of shape.parts) add(part, leaves);
        return;
      case "union": {
        const { branches, takesFirst } = fitOf(shape, value, isPreprocessed);
        for (const [index, branch] of branches.entries())
          add(branch, takesFirst && index === 0 ? leaves : possible);
        return;
      }
      case "pipe":
        if (!leavesFieldsToNext(shape.first, shape.next, value)) return add(shape.first, leaves);
        isPreprocessed = true;
        return add(shape.next, leaves);
      case "any":
      case "array":
      case "object": {
        const fits = shape.kind === "any" || (shape.kind === "array") === Array.isArray(value);
        if (fits && !leaves.includes(shape)) leaves.push(shape);
      }
    }
  }

  for (const shape of candidates.certain) add(shape, certain);
  for (const shape of candidates.possible) add(shape, possible);
  return { certain, possible, isPreprocessed };
}

/** Whether only the second stage of a pipe says which keys count, as in `unknown().pipe(object)` or `record().pipe(object)`. */
function leavesFieldsToNext(first: Shape, next: Shape, value: Container): boolean {
  function leavesOfStage(stage: Shape): Leaf[] {
    const { certain, possible } = leavesOf({ certain: [stage], possible: [], isPreprocessed: true }, value);
    return [...certain, ...possible];
  }
  const hasFields = (leaf: Leaf): boolean => leaf.kind === "object" && leaf.fields.size > 0;
  return first === ANY || (!leavesOfStage(first).some(hasFields) && leavesOfStage(next).some(hasFields));
}

/** What the leaves of an object say about one of its keys. */
export function claimOn({ certain, possible, isPreprocessed }: Candidates<Leaf>, key: string): Claim {
  // The validator applies every certain leaf, so one of them that declares or allows the key decides.
  let claim: Claim = "undeclared";
  for (const leaf of certain) {
    const own = claimOf(leaf, key, isPreprocessed);
    if (own === "declared") return own;
    if (own === "allowed") claim = own;
  }
  if (claim === "allowed" || possible.length === 0) return claim;
  // Otherwise the key is disputed if some leaves have it and others do not. No certain leaf has it at this point.
  const claims = new Set(possible.map((leaf) => claimOf(leaf, key, isPreprocessed)));
  if (certain.length > 0) claims.add("undeclared");
  if (claims.has("undeclared")) return claims.size === 1 ? "undeclared" : "disputed";
  return claims.has("allowed") ? "allowed" : "declared";
}

function claimOf(leaf: Leaf, key: string, isPreprocessed: boolean): Claim {
  const member = memberOf(leaf, key, isPreprocessed);
  if (member === undefined) return "undeclared";
  // A named field is a deferred shape, even if it takes any value.
  return member === ANY ? "allowed" : "declared";
}

/** The shapes of the value of an object's key, or of an array's item. */
export function candidatesOf(parent: Candidates<Leaf>, key: string | number): Candidates {
  const { isPreprocessed } = parent;
  const certain = membersOf(parent.certain, key, isPreprocessed);
  const possible = membersOf(parent.possible, key, isPreprocessed);
  return { certain, possible, isPreprocessed };
}

function membersOf(leaves: readonly Leaf[], key: string | number, isPreprocessed: boolean): Shape[] {
  const members: Shape[] = [];
  for (const leaf of leaves) {
    const member = memberOf(leaf, key, isPreprocessed);
    if (member !== undefined) members.push(member);
  }
  return members;
}

function memberOf(leaf: Leaf, key: string | number, isPreprocessed: boolean): Shape | undefined {
  if (leaf.kind === "any") return ANY;
  if (leaf.kind === "array") return leaf.items[key as number] ?? leaf.rest;
  const name = String(key);
  const field = leaf.fields.get(name);
  if (field !== undefined) return field;
  const respelled = isPreprocessed ? findRespelled(name, leaf.fields.keys()) : undefined;
  return respelled === undefined ? leaf.rest(name) : leaf.fields.get(respelled);
}
