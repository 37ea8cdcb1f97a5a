/** Three-way comparison in UTF-8 byte order, which is code point order. JavaScript's own order (UTF-16) differs. */
export function compareStrings(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at += 1) {
    const [unitA, unitB] = [a.charCodeAt(at), b.charCodeAt(at)];
    if (unitA !== unitB) return rankOf(unitA) - rankOf(unitB);
  }
  return a.length - b.length;
}

/** Surrogates encode the highest code points, but their code units are below U+E000. */
function rankOf(unit: number): number {
  return unit >= 0xd800 && unit < 0xe000 ? unit + 0x10000 : unit;
}

/** Returns the index of the first occurrence at or after `from`, or -1. */
export type Finder = (text: string, from: number) => number;

/** indexOf is fast, but takes O(text × pattern) time on near matches, so longer patterns use Knuth–Morris–Pratt. */
const LONG = 32;

/** Builds a substring search that takes time linear in the text for any input. */
export function createFinder(pattern: string): Finder {
  if (pattern.length <= LONG) return (text, from) => text.indexOf(pattern, from);
  const fallbacks = failureTable(pattern);
  return (text, from) => {
    let matched = 0;
    for (let at = from; at < text.length; at += 1) {
      const unit = text.charCodeAt(at);
      while (matched > 0 && pattern.charCodeAt(matched) !== unit) matched = fallbacks[matched - 1]!;
      if (pattern.charCodeAt(matched) === unit) matched += 1;
      if (matched === pattern.length) return at + 1 - matched;
    }
    return -1;
  };
}

// The Knuth–Morris–Pratt failure table: for each prefix, how much of the pattern still matches after a mismatch.
function failureTable(pattern: string): Uint16Array {
  const fallbacks = new Uint16Array(pattern.length);
  for (let at = 1, matched = 0; at < pattern.length; at += 1) {
    while (matched > 0 && pattern.charCodeAt(matched) !== pattern.charCodeAt(at))
      matched = fallbacks[matched - 1]!;
    if (pattern.charCodeAt(matched) === pattern.charCodeAt(at)) matched += 1;
    fallbacks[at] = matched;
  }
  return fallbacks;
}

/**
 * Builds a wildcard matcher: the text must consist of the runs in order, with anything between them. Taking the first
 * occurrence of each run never loses a match, so there is no backtracking.
 */
export function createGlob(runs: readonly string[]): (text: string) => boolean {
  const first = runs[0] ?? "";
  const last = runs.at(-1) ?? "";
  const between = runs.slice(1, -1).map((run) => ({ length: run.length, find: createFinder(run) }));
  return (text) => {
    if (text.length < first.length + last.length || !text.startsWith(first) || !text.endsWith(last))
      return false;
    const end = text.length - last.length;
    let at = first.length;
    for (const { length, find } of between) {
      const found = find(text, at);
      if (found < 0 || found + length > end) return false;
      at = found + length;
    }
    return true;
  };
}
