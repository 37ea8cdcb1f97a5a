import { allowedFieldsOf, takeField } from "../filter/field.ts";
import { createScanner } from "../filter/syntax/scanner.ts";
import { type Field } from "../filter/tree.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { quote } from "../violations.ts";
import { type OutgoingEvent, readFields } from "./template-fields.ts";

/** A field to insert, such as `${subject}`, or with both modifiers `${subject:cut=200:slack}`. */
export interface Placeholder {
  readonly field: Field;
  /** Undefined without modifiers. */
  readonly modify: ((text: string) => string) | undefined;
}

/** One event's values. Its payload is parsed once, however many placeholders ask. */
export interface Values {
  /** A field as JSON text: "null" if the event does not have it. */
  json(field: Field): string;
  /** A string's text, "" for null, and otherwise JSON, with the modifiers applied. */
  text(placeholder: Placeholder): string;
}

/** Slack's limit for a message, which is the highest of the chat tools. */
const MAX_CUT = 40_000;

/** What follows "${". A quoted name may contain a brace. */
const PLACEHOLDER = /^((?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^}"'])*)\}(.*)$/s;

/**
 * Parses the text that follows a "${". Returns the placeholder and the text after it, or what is wrong.
 *
 * @param tenant allows only the fields that tenants may see.
 */
export function parsePlaceholder(
  text: string,
  tenant: string | undefined,
): { readonly placeholder: Placeholder; readonly after: string } | string {
  const [, inside, after] = PLACEHOLDER.exec(text) ?? [];
  if (inside === undefined) return `In ${quote(`\${${text}`)}: It has no closing brace.`;
  const placeholder = parseInside(inside.trim(), tenant);
  return typeof placeholder === "string"
    ? `In ${quote(`\${${inside}}`)}: ${placeholder}`
    : { placeholder, after: after! };
}

/** Parses plain text with placeholders. Returns the function that fills it in, or what is wrong. */
export function parseText(text: string, tenant?: string): ((values: Values) => string) | string {
  const [first, ...rest] = text.split("${");
  const parts: (string | Placeholder)[] = [first!];
  for (const piece of rest) {
    const parsed = parsePlaceholder(piece, tenant);
    if (typeof parsed === "string") return parsed;
    parts.push(parsed.placeholder, parsed.after);
  }
  return (values) => parts.map((part) => (typeof part === "string" ? part : values.text(part))).join("");
}

export function valuesOf(event: OutgoingEvent): Values {
  const json = readFields(event);
  // Many placeholders can each cut a little from one long string.
  const decoded = new Map<string, string>();
  return {
    json,
    text({ field, modify }) {
      const value = json(field);
      let text = value === "null" ? "" : value;
      if (value.startsWith('"')) {
        text = decoded.get(value) ?? (JSON.parse(value) as string);
        decoded.set(value, text);
      }
      return modify?.(text) ?? text;
    },
  };
}

function parseInside(text: string, tenant: string | undefined): Placeholder | string {
  const scanner = createScanner(text, allowedFieldsOf(tenant));
  const isPayload = /^data\s*(:|$)/.test(text);
  if (isPayload) scanner.at = "data".length;
  const field = isPayload ? { kind: "data" as const, path: [] } : takeField(scanner);
  const result = scanner.result<Field>(() => field!);
  if (!result.ok) return result.violations[0].description.replace(/^At \d+: /, "");
  if (result.value.kind === "data" && result.value.path.includes(ANY_ELEMENT))
    return "[*] does not name one value. Give an index, such as [0].";
  const [extra, ...modifiers] = text.slice(scanner.at).split(":");
  if (extra!.trim() !== "")
    return "A placeholder holds one field, and perhaps the modifiers :cut=LENGTH and :slack.";
  const modify = modifiers.length === 0 ? undefined : parseModifiers(modifiers);
  return typeof modify === "string" ? modify : { field: result.value, modify };
}

/** Text is cut before it is escaped, in whichever order they are written, so that no escape is cut in half. */
function parseModifiers(modifiers: readonly string[]): ((text: string) => string) | string {
  let [length, isForSlack] = [Infinity, false];
  for (const modifier of modifiers.map((each) => each.trim())) {
    const digits = /^cut\s*=\s*(\d+)$/.exec(modifier)?.[1];
    if (digits !== undefined) length = Math.min(length, Number(digits));
    else if (modifier === "slack") isForSlack = true;
    else return `Unknown modifier ${quote(modifier)}. Use :cut=LENGTH or :slack.`;
    if (digits !== undefined && !(Number(digits) >= 1 && Number(digits) <= MAX_CUT))
      return `The length must be from 1 to ${MAX_CUT}.`;
  }
  return (text) => (isForSlack ? escapeForSlack(cut(text, length)) : cut(text, length));
}

let segmenter: Intl.Segmenter | undefined;

/** Counts UTF-16 code units, so that the result fits however a receiver counts characters. */
function cut(text: string, length: number): string {
  if (text.length <= length) return text;
  segmenter ??= new Intl.Segmenter();
  return text.slice(0, segmenter.segment(text.slice(0, length + 2)).containing(length)!.index);
}

/** Slack reads mentions and links between angle brackets, and decodes only these three entities. */
function escapeForSlack(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}
