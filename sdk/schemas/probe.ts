import { isSame, stringsIn } from "./outputs.ts";
import type { Container } from "./walk.ts";

// A validator ignores a key if its output stays the same both when the key has an unexpected value and when it is missing.
// With `object({ id: number(), size: number().default(1) })` and the input `{ id: 7, size: 1, hash: "x" }`:
//
//   key    with an unexpected value   without the key   result
//   size   an error                   the same output   read
//   hash   the same output            the same output   ignored

/** A value that a field rejects or reads differently. Removing a key is not enough, because the field may have a default. */
const UNEXPECTED = [{}];
const MARKER = /weir-marker-(\d+)/gi;

/** A key of an object in the input, with its original value. */
export interface Place {
  readonly parent: Container;
  readonly key: string;
  readonly value: unknown;
}

/** Finds out which keys a validator reads, by running it on changed versions of one input. */
export interface Probe {
  /** Removes the keys from the input if that makes no difference to the output, and returns whether it did. */
  removeIfIgnored(places: readonly Place[]): boolean;
  /** Returns the groups whose values the validator copies to somewhere in its output. One validation tests them all. */
  findCopied<Group extends readonly Place[]>(groups: readonly Group[]): Set<Group>;
  /** The input as JSON, without the keys that have been removed. */
  remainingText(): string;
}

/**
 * @param text the JSON from which `input` was parsed.
 * @param output what `validate` has returned for that text.
 * @param validate returns the validator's output for JSON text, or throws.
 */
export function createProbe(
  text: string,
  input: unknown,
  output: unknown,
  validate: (json: string) => unknown,
): Probe {
  let remaining = text;

  /** Sets the keys of the input to this value, and returns the input as JSON. */
  function stringifyWith(places: readonly Place[], value: unknown): string {
    setAll(places, value);
    return JSON.stringify(input);
  }

  function hasSameOutput(json: string): boolean {
    try {
      const changed = validate(json);
      if (isSame(output, changed, output)) return true;
      // A second validation of the original shows whether the outputs differ only in values such as a random id.
      const again = validate(text);
      return isSame(output, changed, again);
    } catch {
      return false;
    }
  }

  return {
    removeIfIgnored(places) {
      const withUnexpected = stringifyWith(places, UNEXPECTED);
      if (hasSameOutput(withUnexpected)) {
        // JSON leaves out a key whose value is undefined.
        const without = stringifyWith(places, undefined);
        if (hasSameOutput(without)) {
          remaining = without;
          return true;
        }
      }
      restore(places);
      return false;
    },
    findCopied(groups) {
      // Each group gets its own marker, wrapped like the unexpected value.
      // A bare string could make another branch of a union accept the data.
      for (const [index, group] of groups.entries()) setAll(group, [{ marker: `weir-marker-${index}` }]);
      const marked = JSON.stringify(input);
      for (const group of groups) restore(group);
      try {
        const markers = stringsIn(validate(marked)).join(" ").matchAll(MARKER);
        return new Set(Array.from(markers, ([, group]) => groups[Number(group)]!));
      } catch {
        return new Set();
      }
    },
    remainingText: () => remaining,
  };
}

function setAll(places: readonly Place[], value: unknown): void {
  for (const { parent, key } of places) parent[key] = value;
}

function restore(places: readonly Place[]): void {
  for (const { parent, key, value } of places) parent[key] = value;
}
