import { type Filter } from "../filter/tree.ts";

// The short retention chooses its events by source. A pattern is an exact source, or a prefix and `*`. Either is one
// range of sources in the order of code points, which is the order of PostgreSQL's collation C:
//
//   /api         from "/api" to before "/api\u0001", because no source has a NUL
//   /devices/*   from "/devices/" to before "/devices0", because "0" follows "/"

/** A half-open range of sources, in the collation C. */
export interface SourceRange {
  readonly from: string;
  readonly before: string;
}

/**
 * An exact source, or a prefix and `*`. Neither has another `*`, a control character or a lone surrogate. A prefix must end in
 * a printable ASCII character, because {@link rangeOf} takes the character after that one, which is simple only for ASCII.
 */
const PATTERN = /^[^*\p{Cc}\p{Cs}]+$|^[^*\p{Cc}\p{Cs}]*[ -)+-~]\*$/u;

/** Whether the text is an exact source, or a prefix that ends in an ASCII character and then `*`. */
export function isSourcePattern(text: string): boolean {
  return PATTERN.test(text);
}

/** The range of the sources that a pattern matches. */
export function rangeOf(pattern: string): SourceRange {
  if (!pattern.endsWith("*")) return { from: pattern, before: `${pattern}\u0001` };
  const prefix = pattern.slice(0, -1);
  const next = String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  return { from: prefix, before: prefix.slice(0, -1) + next };
}

/** Whether a pattern matches a source, which is whether the source is in the pattern's range. */
export function matchesSource(pattern: string, source: string): boolean {
  return pattern.endsWith("*") ? source.startsWith(pattern.slice(0, -1)) : source === pattern;
}

/** Whether `outer` matches every source that `inner` matches. */
export function covers(outer: string, inner: string): boolean {
  return matchesSource(outer, inner);
}

/** Whether some source matches both patterns. */
export function overlaps(first: string, second: string): boolean {
  return covers(first, second) || covers(second, first);
}

const SOURCE = { kind: "string", name: "source" } as const;

/** The filter for the events whose source matches a pattern. */
export function filterOfPattern(pattern: string): Filter {
  return pattern.endsWith("*")
    ? { kind: "glob", field: SOURCE, runs: [pattern.slice(0, -1), ""] }
    : filterOfSource(pattern);
}

/** The filter for the events of exactly one source. */
export function filterOfSource(source: string): Filter {
  return { kind: "compare", field: SOURCE, op: "=", value: { kind: "string", text: source } };
}
