import { createViolationCollector, quote } from "../violations.ts";
import { type Result } from "../reason.ts";

/**
 * A filter's text, the current position in it, and the errors so far. Positions are 0-based offsets in UTF-16 units.
 */
export interface Scan {
  readonly text: string;
  /** If set, only these fields may be used and full-text search is disabled. */
  readonly only: readonly string[] | undefined;
  at: number;
  /** Records an error at a position. Parsing continues. */
  fault(position: number, description: string, hints?: Hints): void;
  result<T>(value: () => T): Result<T>;
}

/** Machine-readable details of an error. */
export interface Hints {
  /** What would have been valid at the position. */
  readonly expected?: string;
  /** A likely replacement for the invalid text. */
  readonly suggestion?: string;
  readonly limit?: string;
  readonly actual?: string;
  readonly unit?: string;
}

/** Creates a scanner at the start of the text. */
export function createScan(text: string, only?: readonly string[]): Scan {
  const faults = createViolationCollector();
  return {
    text,
    only,
    at: 0,
    fault(position, description, hints) {
      const suggestion = hints?.suggestion === undefined ? "" : ` Did you mean ${hints.suggestion}?`;
      const metadata = { position: String(position), ...hints };
      faults.add("filter", "INVALID_FILTER", `At ${position}: ${description}${suggestion}`, metadata);
    },
    result: (value) => faults.result(value),
  };
}

/** A value as written in a filter. `runs` are the literal parts around each `*` wildcard. */
export interface Written {
  readonly position: number;
  readonly isQuoted: boolean;
  readonly runs: readonly string[];
}

/** Makes a literal from unquoted text, which has wildcards but no escapes. */
export function written(text: string, position: number): Written {
  // Consecutive wildcards are equivalent to one.
  return { position, isQuoted: false, runs: text.replaceAll(/\*+/g, "*").split("*") };
}

/** Advances past white space. */
export function skipSpace(scan: Scan): void {
  take(scan, /\s*/y);
}

/**
 * Consumes and returns what a sticky regular expression matches at the current position, or undefined if it does not
 * match.
 */
export function take(scan: Scan, expression: RegExp): string | undefined {
  const found = peek(scan, expression);
  scan.at += found?.length ?? 0;
  return found;
}

/** Like {@link take}, but does not advance. */
export function peek({ text, at }: Scan, expression: RegExp): string | undefined {
  expression.lastIndex = at;
  return expression.exec(text)?.[0];
}

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/** Reads a quoted string. The scanner must be at the opening quote. */
export function takeQuoted(scan: Scan): Written {
  const position = scan.at;
  const opening = scan.text[position] ?? "";
  const runs = [""];
  const add = (text: string): void => void runs.push((runs.pop() ?? "") + text);
  const plain = opening === '"' ? /[^"*\\]+/y : /[^'*\\]+/y;
  scan.at += 1;
  while (scan.at < scan.text.length) {
    const text = take(scan, plain);
    if (text !== undefined) add(text);
    else if (take(scan, /\*+/y) !== undefined) runs.push("");
    else if (scan.text[scan.at] === "\\") add(takeEscape(scan));
    else {
      scan.at += 1;
      if (!runs.every((run) => run.isWellFormed()))
        scan.fault(position, "The string contains an unpaired surrogate.");
      return { position, isQuoted: true, runs };
    }
  }
  scan.fault(position, "Missing closing quote.", { expected: opening });
  return { position, isQuoted: true, runs };
}

function takeEscape(scan: Scan): string {
  const position = scan.at;
  const hex = take(scan, /\\u[0-9a-fA-F]{4}/y);
  if (hex !== undefined) {
    const unit = Number.parseInt(hex.slice(2), 16);
    if (unit === 0) scan.fault(position, "A string cannot contain U+0000.");
    return String.fromCharCode(unit);
  }
  const escape = take(scan, /\\[^]?/y)?.slice(1) ?? "";
  if (/^[\\"'*]$/.test(escape)) return escape;
  const control = ESCAPES[escape];
  if (control !== undefined) return control;
  scan.fault(position, `Unknown escape sequence ${quote(`\\${escape}`)}.`, {
    expected: String.raw`\\ \" \' \* \n \r \t or \u and four hexadecimal digits`,
    suggestion: String.raw`\\` + escape,
  });
  return escape;
}
