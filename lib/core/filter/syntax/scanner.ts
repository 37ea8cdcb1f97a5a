import { createViolationCollector, quote } from "../../violations.ts";
import { type Result } from "../../reason.ts";

/**
 * A filter's text, the current position in it, and the errors so far. Positions are 0-based offsets in UTF-16 units.
 */
export interface Scanner {
  readonly text: string;
  /** If set, only these fields may be used. Full-text search needs "data". */
  readonly allowedFields: readonly string[] | undefined;
  /** If true, text that resembles another query language is taken literally instead of being rejected. */
  readonly isStored: boolean;
  at: number;
  /** If true, AND binds tighter than OR. This gives the other reading of an ambiguous filter. */
  readonly isAndFirst?: boolean;
  /** The position of an OR that stands beside an AND, without parentheses around either. */
  ambiguousAt?: number | undefined;
  /** Records an error at a position. Parsing continues. */
  report(position: number, description: string, hints?: Hints): void;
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
export function createScanner(text: string, allowedFields?: readonly string[], isStored = false): Scanner {
  const violations = createViolationCollector();
  return {
    text,
    allowedFields,
    isStored,
    at: 0,
    report(position, description, hints) {
      const suggestion = hints?.suggestion === undefined ? "" : ` Did you mean ${hints.suggestion}?`;
      const metadata = { position: String(position), ...hints };
      violations.add("filter", "INVALID_FILTER", `At ${position}: ${description}${suggestion}`, metadata);
    },
    result: (value) => violations.result(value),
  };
}

/** A value as written in a filter. `runs` are the literal parts around each `*` wildcard. */
export interface Literal {
  readonly position: number;
  readonly isQuoted: boolean;
  readonly runs: readonly string[];
}

/** Makes a literal from unquoted text, which has wildcards but no escapes. */
export function bareLiteral(text: string, position: number): Literal {
  // Consecutive wildcards are equivalent to one.
  return { position, isQuoted: false, runs: text.replaceAll(/\*+/g, "*").split("*") };
}

/** Advances past white space. */
export function skipSpace(scanner: Scanner): void {
  take(scanner, /\s*/y);
}

/**
 * Consumes and returns what a sticky regular expression matches at the current position, or undefined if it does not
 * match.
 */
export function take(scanner: Scanner, expression: RegExp): string | undefined {
  const found = peek(scanner, expression);
  scanner.at += found?.length ?? 0;
  return found;
}

/** Like {@link take}, but does not advance. */
export function peek({ text, at }: Scanner, expression: RegExp): string | undefined {
  expression.lastIndex = at;
  return expression.exec(text)?.[0];
}

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/** Reads a quoted string. The scanner must be at the opening quote. */
export function takeQuoted(scanner: Scanner): Literal {
  const position = scanner.at;
  const opening = scanner.text[position] ?? "";
  const runs = [""];
  const add = (text: string): void => void runs.push((runs.pop() ?? "") + text);
  const plain = opening === '"' ? /[^"*\\]+/y : /[^'*\\]+/y;
  scanner.at += 1;
  while (scanner.at < scanner.text.length) {
    const text = take(scanner, plain);
    if (text !== undefined) add(text);
    else if (take(scanner, /\*+/y) !== undefined) runs.push("");
    else if (scanner.text[scanner.at] === "\\") add(takeEscape(scanner));
    else {
      scanner.at += 1;
      if (!runs.every((run) => run.isWellFormed()))
        scanner.report(position, "The string contains an unpaired surrogate.");
      return { position, isQuoted: true, runs };
    }
  }
  scanner.report(position, "Missing closing quote.", { expected: opening });
  return { position, isQuoted: true, runs };
}

function takeEscape(scanner: Scanner): string {
  const position = scanner.at;
  const hex = take(scanner, /\\u[0-9a-fA-F]{4}/y);
  if (hex !== undefined) {
    const unit = Number.parseInt(hex.slice(2), 16);
    if (unit === 0) scanner.report(position, "A string cannot contain U+0000.");
    return String.fromCharCode(unit);
  }
  const escape = take(scanner, /\\[^]?/y)?.slice(1) ?? "";
  if (/^[\\"'*]$/.test(escape)) return escape;
  const control = ESCAPES[escape];
  if (control !== undefined) return control;
  scanner.report(position, `Unknown escape sequence ${quote(`\\${escape}`)}.`, {
    expected: String.raw`\\ \" \' \* \n \r \t or \u and four hexadecimal digits`,
    suggestion: String.raw`\\` + escape,
  });
  return escape;
}
