import { readJsonString } from "../encoding/json.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { allowedFieldsOf, takeField } from "../filter/field.ts";
import { createScanner } from "../filter/scanner.ts";
import { type Field } from "../filter/tree.ts";
import { type Result } from "../reason.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { createViolationCollector, quote, reject } from "../violations.ts";
import { type OutgoingEvent, readFields } from "./template-fields.ts";

/** Fills in a template. Returns undefined if the result would be longer than {@link MAX_RENDERED_BYTES}. */
export type Template = (event: OutgoingEvent) => Uint8Array | undefined;

export const MAX_RENDERED_BYTES = 1_048_576;
const MAX_TEMPLATE_BYTES = 65_536;
const MAX_TENANT_PLACEHOLDERS = 100;

/** JSON text to copy, or a field to insert: as a JSON value, or as part of a string. */
type Part = string | { readonly field: Field; readonly isInText: boolean };

/** In valid JSON: a string, and the colon after it if it is a member's name. */
const STRING = /"((?:[^"\\]|\\.)*)"(\s*:)?/g;
/** What follows "${". A quoted name may contain a brace. */
const PLACEHOLDER = /^((?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^}"'])*)\}(.*)$/s;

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

function checkPlaceholderCount(text: string): string | undefined {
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
    const decoded = readJsonString(`"${piece}"`, 0, piece.length + 2);
    const [, name, after] = PLACEHOLDER.exec(decoded) ?? [];
    const field = name === undefined ? "It has no closing brace." : parseField(name.trim(), tenant);
    if (typeof field === "string")
      invalid(`In ${quote(`\${${name === undefined ? decoded : `${name}}`}`)}: ${field}`);
    else if (first === "" && after === "" && rest.length === 1) return [{ field, isInText: false }];
    else parts.push({ field, isInText: true }, escape(after!));
  }
  return [...parts, '"'];
}

/** Returns the field, or what is wrong with it. */
function parseField(text: string, tenant: string | undefined): Field | string {
  if (text === "data") return { kind: "data", path: [] };
  const scanner = createScanner(text, allowedFieldsOf(tenant));
  const field = takeField(scanner);
  const result = scanner.result(() => field!);
  if (!result.ok) return result.violations[0].description.replace(/^At \d+: /, "");
  if (scanner.at < text.length) return "A placeholder holds one field and nothing else.";
  if (result.value.kind === "data" && result.value.path.includes(ANY_ELEMENT))
    return "[*] does not name one value. Give an index, such as [0].";
  return result.value;
}

function render(parts: readonly Part[], event: OutgoingEvent): Uint8Array | undefined {
  const jsonOf = readFields(event);
  let output = "";
  for (const part of parts) {
    if (typeof part === "string") output += part;
    else output += part.isInText ? toText(jsonOf(part.field)) : jsonOf(part.field);
    if (output.length > MAX_RENDERED_BYTES) return undefined;
  }
  const bytes = encodeUtf8(output);
  return bytes.length > MAX_RENDERED_BYTES ? undefined : bytes;
}

/** A JSON value as the content of a JSON string. */
function toText(json: string): string {
  if (json === "null") return "";
  return json.startsWith('"') ? json.slice(1, -1) : escape(json);
}

function escape(text: string): string {
  return JSON.stringify(text).slice(1, -1);
}
