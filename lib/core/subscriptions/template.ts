import { readJsonString } from "../encoding/json.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { type Result } from "../reason.ts";
import { createViolationCollector, quote, reject } from "../violations.ts";
import { parsePlaceholder, type Placeholder, type Values, valuesOf } from "./placeholders.ts";
import { type OutgoingEvent } from "./template-fields.ts";

/** Fills in a template. Returns undefined if the result would be longer than {@link MAX_RENDERED_BYTES}. */
export type Template = (event: OutgoingEvent) => Uint8Array | undefined;

export const MAX_RENDERED_BYTES = 1_048_576;
const MAX_TEMPLATE_BYTES = 65_536;
const MAX_TENANT_PLACEHOLDERS = 100;

/** JSON text to copy, or a field to insert: as a JSON value, or as part of a string. */
type Part = string | (Placeholder & { readonly isInText: boolean });

/** In valid JSON: a string, and the colon after it if it is a member's name. */
const STRING = /"((?:[^"\\]|\\.)*)"(\s*:)?/g;

/**
 * Parses JSON whose strings may hold placeholders such as `${data.amount}`. Everything around them is kept as it is
 * written, so `\u0024{` is a literal "${". Violations are on the field "template".
 *
 * @param tenant applies the rules for a tenant's template: fewer fields, and fewer placeholders.
 */
export function parseTemplate(text: string, tenant?: string): Result<Template> {
  const problem = checkJson(text) ?? (tenant === undefined ? undefined : checkPlaceholderCount(text));
  if (problem !== undefined) return reject("template", "INVALID_REQUEST", problem);
  const violations = createViolationCollector();
  const invalid = (description: string): void => violations.add("template", "INVALID_REQUEST", description);
  const parts: Part[] = [];
  let copied = 0;
  for (const { 0: whole, 1: content, 2: colon, index } of text.matchAll(STRING)) {
    if (!content!.includes("${")) continue;
    if (colon !== undefined)
      invalid(`The name ${quote(content!)} has a placeholder. Only values can have one.`);
    parts.push(text.slice(copied, index), ...parseString(content!, tenant, invalid));
    copied = index + whole.length;
  }
  parts.push(text.slice(copied));
  return violations.result(() => (event) => render(parts, event));
}

function checkJson(text: string): string | undefined {
  if (text.trim() === "") return 'Give a template, such as {"text": "Order ${subject}"}.';
  if (encodeUtf8(text).length > MAX_TEMPLATE_BYTES)
    return `The template is longer than ${MAX_TEMPLATE_BYTES} bytes.`;
  if (!text.isWellFormed()) return "The template contains an unpaired surrogate.";
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return `The template is not JSON: ${(error as Error).message}. Placeholders go inside quotes, as in "\${data.amount}".`;
  }
}

/** Returns a problem if a text has more placeholders than a tenant may use. */
export function checkPlaceholderCount(text: string): string | undefined {
  const count = text.split("${", MAX_TENANT_PLACEHOLDERS + 2).length - 1;
  return count > MAX_TENANT_PLACEHOLDERS
    ? `At most ${MAX_TENANT_PLACEHOLDERS} placeholders are allowed.`
    : undefined;
}

/** @param content what is between the quotes, still escaped. */
function parseString(
  content: string,
  tenant: string | undefined,
  invalid: (description: string) => void,
): Part[] {
  const [first, ...rest] = content.split("${");
  const parts: Part[] = ['"', first!];
  for (const piece of rest) {
    const parsed = parsePlaceholder(readJsonString(`"${piece}"`, 0, piece.length + 2), tenant);
    if (typeof parsed === "string") {
      invalid(parsed);
      continue;
    }
    const { placeholder, after } = parsed;
    const isAlone = first === "" && after === "" && rest.length === 1;
    if (isAlone && placeholder.modify === undefined) return [{ ...placeholder, isInText: false }];
    parts.push({ ...placeholder, isInText: true }, escape(after));
  }
  return [...parts, '"'];
}

function render(parts: readonly Part[], event: OutgoingEvent): Uint8Array | undefined {
  const values = valuesOf(event);
  let output = "";
  for (const part of parts) {
    if (typeof part === "string") output += part;
    else output += part.isInText ? toText(part, values) : values.json(part.field);
    if (output.length > MAX_RENDERED_BYTES) return undefined;
  }
  const bytes = encodeUtf8(output);
  return bytes.length > MAX_RENDERED_BYTES ? undefined : bytes;
}

/** A value as the content of a JSON string. Without a modifier, a string keeps the escapes that its producer wrote. */
function toText(placeholder: Placeholder, values: Values): string {
  const json = values.json(placeholder.field);
  const isCopied = json.startsWith('"') && placeholder.modify === undefined;
  return isCopied ? json.slice(1, -1) : escape(values.text(placeholder));
}

function escape(text: string): string {
  return JSON.stringify(text).slice(1, -1);
}
