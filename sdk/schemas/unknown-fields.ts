import { findLargeNumbers, parseKeepingDigits } from "./integers.ts";
import { hasAllOf } from "./outputs.ts";
import { createProbe, type Probe } from "./probe.ts";
import { rejectRemovedFields } from "./removed-fields.ts";
import type { StandardSchema } from "./schema.ts";
import { shapeOf } from "./shapes/read.ts";
import { readStandard } from "./standard.ts";
import { declarationOf, type Declarations, findSuspects, type Suspect } from "./suspects.ts";

// A validator's output cannot be sent, because readers would transform it again. So the SDK sends the input, and decides
// about each key by what the schema claims of it, and by whether the key makes a difference to the validator's output:
//
//   Claim                                    The validator reads it   The validator ignores it
//   declared                                 sent                     sent
//   declared, but after a preprocess         sent                     left out, since the preprocess has dropped it
//   undeclared                               sent                     left out
//   disputed by a union, or merely allowed   sent                     refused, since it may be a field or a secret
//
// Afterwards, removed-fields.ts refuses a declared key that the schema's own pipe or transform removes.

/** Each group of suspects costs a validation. */
const MAX_GROUPS = 1_000;
/** Beyond this many paths, the suspects that share a declaration are tested together, as the keys of one record are. */
const MAX_PATHS_PER_DECLARATION = 50;

const REFUSALS: Readonly<Partial<Record<Suspect["claim"], string>>> = {
  disputed:
    "one branch of a union has this field, but the validator takes another branch, which ignores it. If the field is private, remove it from the data. To send it, put the wider branch first, or add the field to every branch that accepts this data.",
  allowed:
    "the schema ignores this key, but does not show whether it is a field. To send it, declare it with a type. Otherwise remove it from the data.",
};

/**
 * Returns JSON text without the keys that the schema lacks, and the paths of those keys. Throws an Error if the text
 * does not fit the schema, or if it has a key that can be neither sent nor left out safely.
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
  if (hasAllOf(output, input)) return { text, paths: [] };

  const probe = createProbe(text, input, output, read);
  const paths = new Set<string>();
  const candidates = { certain: [shapeOf(schema)], possible: [], isPreprocessed: false };
  const declarations: Declarations = new Map();
  let suspects = findSuspects(input, { path: "data", output, candidates }, declarations);
  while (suspects.length > 0) {
    const kept = removeIgnored(suspects, probe, paths);
    // A field that a transform has renamed can have unknown keys of its own.
    suspects = kept.flatMap((suspect) => findSuspects(suspect.value, suspect, declarations));
  }
  rejectRemovedFields(schema, input, output, declarations);
  return { text: probe.remainingText(), paths: [...paths] };
}

/**
 * Removes the suspects that the validator ignores, adds their paths to `paths`, and returns the other suspects. Throws an
 * Error if an ignored one may be a field.
 */
function removeIgnored(suspects: readonly Suspect[], probe: Probe, paths: Set<string>): readonly Suspect[] {
  function remove(group: readonly Suspect[]): boolean {
    if (!probe.removeIfIgnored(group)) return false;
    for (const { claim, path } of group) {
      const refusal = REFUSALS[claim];
      if (refusal !== undefined) throw new Error(`${path}: ${refusal}`);
      paths.add(path);
    }
    return true;
  }

  // Usually all the undeclared keys are ignored, so one test settles them.
  const undeclared = suspects.filter(({ claim }) => claim === "undeclared");
  const remaining =
    undeclared.length > 0 && remove(undeclared)
      ? suspects.filter(({ claim }) => claim !== "undeclared")
      : suspects;
  if (remaining.length === 0) return remaining;

  const groups = groupsToTest(remaining, probe);
  if (groups.length > MAX_GROUPS)
    throw new Error(
      `data: the schema transforms more than ${MAX_GROUPS} keys that it does not declare, which is too many to find the unknown ones. Declare them, for example as a record of numbers.`,
    );
  const removed = new Set(groups.filter(remove).flat());
  return remaining.filter((suspect) => !removed.has(suspect));
}

/** Groups the suspects by path, and spares a large record one test for each of its keys. */
function groupsToTest(suspects: readonly Suspect[], probe: Probe): Suspect[][] {
  const groups: Suspect[][] = [];
  for (const [declaration, alike] of Map.groupBy(suspects, declarationOf)) {
    const byPath = [...Map.groupBy(alike, ({ path }) => path).values()];
    if (declaration === undefined) {
      const copied = probe.findCopied(byPath);
      for (const group of byPath) if (!copied.has(group)) groups.push(group);
    } else if (byPath.length > MAX_PATHS_PER_DECLARATION) groups.push(alike);
    else groups.push(...byPath);
  }
  return groups;
}
