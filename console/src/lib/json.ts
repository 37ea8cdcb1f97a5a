/** A JSON number with its original digits. */
export class JsonNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** A JSON value whose numbers are exact. */
export type Json = null | boolean | string | JsonNumber | readonly Json[] | { readonly [name: string]: Json };

/** Parses JSON without rounding numbers. Returns undefined if the text is invalid or cannot be parsed exactly. */
export function parseJson(text: string): Json | undefined {
  try {
    return JSON.parse(text, keepDigits) as Json;
  } catch {
    return undefined;
  }
}

function keepDigits(_: string, value: unknown, context?: { readonly source?: string }): unknown {
  if (typeof value !== "number") return value;
  if (context?.source === undefined) throw new Error("This browser cannot parse numbers exactly.");
  return new JsonNumber(context.source);
}

/** The members of an object or the elements of an array. Undefined for any other value. */
export function childrenOf(value: Json): (readonly [key: string | number, value: Json])[] | undefined {
  if (value === null || typeof value !== "object" || value instanceof JsonNumber) return undefined;
  return Array.isArray(value) ? [...(value as Json[]).entries()] : Object.entries(value);
}

/** Formats a value as compact JSON. */
export function stringifyJson(value: Json): string {
  if (value instanceof JsonNumber) return value.text;
  const parts = childrenOf(value)?.map(
    ([key, child]) => (typeof key === "number" ? "" : `${JSON.stringify(key)}:`) + stringifyJson(child),
  );
  if (parts === undefined) return JSON.stringify(value);
  return Array.isArray(value) ? `[${parts.join()}]` : `{${parts.join()}}`;
}

const TOKENS = /"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[^\s",:[\]{}]+|\S/g;
const MAX_INDENT = 32;

/** Indents JSON text, and changes nothing but its white space. Any other text is returned as it is. */
export function indentJson(text: string): string {
  if (parseJson(text) === undefined) return text;
  let depth = 0;
  const newLine = (step: number): string => `\n${"  ".repeat(Math.min((depth += step), MAX_INDENT))}`;
  const parts = text.match(TOKENS)?.map((token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    return token === ":" ? ": " : token;
  });
  return parts?.join("") ?? text;
}

/** A string as it is, and any other value as JSON. */
export function textOf(value: Json): string {
  return typeof value === "string" ? value : stringifyJson(value);
}
