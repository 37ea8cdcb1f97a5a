import { hasAllOf } from "./outputs.ts";
import { childPath } from "./path.ts";
import type { Place } from "./probe.ts";
import { type Candidates, candidatesOf, type Claim, claimOn, leavesOf } from "./shapes/candidates.ts";
import { mayAccept } from "./shapes/fit.ts";
import { ANY, type Leaf, type Shape } from "./shapes/shape.ts";
import { type Container, isContainer } from "./walk.ts";

// Compares a validator's input with its output, to find the keys that may be unknown to the schema. For example, a schema with
// the fields `id` and `paid` turns `{ id: 7, paid: "2026-11-30", hash: "x" }` into `{ id: 7, paid: Date }`:
//
//   id     is in the output unchanged, so it is sent
//   paid   has another value in the output, but the schema declares it, so it is sent
//   hash   is neither in the output nor declared, so it is a suspect, which probe.ts then tests

/** Only a shape that accepts every value accepts this one. */
const NO_JSON_VALUE = Symbol();
const NO_CANDIDATES: Candidates = { certain: [], possible: [], isPreprocessed: false };

/** What is known of a value in the input. */
interface Context {
  /** All the items of a list share one path. */
  readonly path: string;
  /** What the validator's output has at the same place. */
  readonly output: unknown;
  readonly candidates: Candidates;
}

/** A key that may be unknown to the schema. Only further validations can tell whether to send it. */
export interface Suspect extends Place, Context {
  readonly claim: Claim;
}

/** The shapes that describe the members of each object and list in the input. */
export type Declarations = Map<Container, Candidates<Leaf>>;

/**
 * Finds the suspects in a part of the input. It does not look inside their values.
 *
 * @param declarations gets the shapes of the objects and lists that are visited.
 */
export function findSuspects(root: unknown, rootContext: Context, declarations: Declarations): Suspect[] {
  const suspects: Suspect[] = [];

  function visit(value: unknown, context: Context): void {
    if (!isContainer(value)) return;
    const leaves = leavesOf(context.candidates, value);
    declarations.set(value, leaves);
    const output = isContainer(context.output) ? context.output : {};
    if (Array.isArray(value)) {
      const path = `${context.path}[*]`;
      for (const [index, item] of value.entries())
        if (isContainer(item))
          visit(item, { path, output: output[index], candidates: candidatesOf(leaves, index) });
      return;
    }
    for (const key of Object.keys(value)) {
      const member = value[key];
      // The value must match, because a transform can add a key that happens to have the name of an unknown one.
      // An inherited property counts too, such as the name of an Error.
      if (output[key] === member) continue;
      const isInOutput = Object.hasOwn(output, key);
      const claim = claimOn(leaves, key);
      const memberOutput = isInOutput ? output[key] : undefined;
      if (claim === "undeclared" && hasAllOf(memberOutput, member)) continue;
      const path = childPath(context.path, key);
      const candidates =
        claim === "undeclared" ? candidatesOfUndeclared(context, leaves) : candidatesOf(leaves, key);
      const isSent = claim !== "undeclared" && (isInOutput || isSurelyDeclared(claim, candidates));
      if (isSent) visit(member, { path, output: memberOutput, candidates });
      else
        suspects.push({ parent: value, key, value: member, claim, path, output: memberOutput, candidates });
    }
  }

  visit(root, rootContext);
  return suspects;
}

/** The shape of a suspect's value, if a branch of the schema gives it one. */
export function declarationOf({ claim, candidates }: Suspect): Shape | undefined {
  return claim === "undeclared" ? undefined : shapesOf(candidates).find((shape) => shape !== ANY);
}

function isSurelyDeclared(claim: Claim, candidates: Candidates): boolean {
  if (claim !== "declared") return false;
  if (!candidates.isPreprocessed) return true;
  // A preprocess may drop the key, so it is normally probed. But a field that takes any value, as with a `catch`, may give
  // the same output for every probe, and would seem to be ignored. So such a field counts as declared.
  return shapesOf(candidates).some((shape) => mayAccept(shape, NO_JSON_VALUE, 0, true));
}

/** If a preprocess reads an undeclared key, it may unwrap that key's value, as in `(body) => body.payload`. */
function candidatesOfUndeclared(parent: Context, { isPreprocessed }: Candidates): Candidates {
  return isPreprocessed
    ? { certain: [], possible: shapesOf(parent.candidates), isPreprocessed }
    : NO_CANDIDATES;
}

function shapesOf({ certain, possible }: Candidates): Shape[] {
  return [...certain, ...possible];
}
