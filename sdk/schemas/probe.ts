import { isSame, stringsIn } from "./outputs.ts";
import type { Container } from "./walk.ts";

/** A field rejects this value or reads it differently, which tells a field that has its default from an unknown key. */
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

  /** The input as JSON, with this value for the keys. */
  function stringifyWith(places: readonly Place[], value: unknown): string {
    setAll(places, value);
    return JSON.stringify(input);
  }

  function hasSameOutput(json: string): boolean {
    try {
      const changed = validate(json);
      return isSame(output, changed, output) || isSame(output, changed, validate(text));
    } catch {
      return false;
    }
  }

  return {
    removeIfIgnored(places) {
      if (hasSameOutput(stringifyWith(places, UNEXPECTED))) {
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
