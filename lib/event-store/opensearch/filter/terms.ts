import { type StoredEvent } from "#core/event.ts";
import { type Decimal, decimalOf, isDecimal } from "#core/filter/decimal.ts";
import { textOf } from "#core/filter/evaluate.ts";
import { examine, type ExaminedEvent, type JsonNode } from "#core/filter/examine.ts";
import { numberOf } from "#core/filter/nodes.ts";
import { MAX_FILTER_BYTES } from "#core/filter/limits.ts";
import { type Segment, type StringField } from "#core/filter/tree.ts";
import { ANY_ELEMENT, INCOMPLETE_TERM, MAX_PATH, MAX_TERMS, termsOf } from "#core/search/terms.ts";
import { forEachWord } from "#core/search/words.ts";

// Two keyword fields make every attribute and payload searchable, so that no event can add a field to the mapping.
// A leaf is `PATH=`, a letter for the type, and a value that sorts as text: `data.lines[].sku=sA-1`. Equality, ranges
// and wildcards are then queries for terms. Both fields are stored, so a change here invalidates existing indices.

/** The values of the fields `leaves` and `words`. They may repeat. */
export interface IndexedTerms {
  readonly leaves: readonly string[];
  readonly words: readonly string[];
}

/** In either field: the payload's terms are missing, so only the evaluator can decide whether the event matches. */
export const NOT_INDEXED = "*";

/** The letter that starts a leaf's value. A string that was cut also has a leaf of the type `cut`. */
export const TYPES = { string: "s", number: "n", constant: "k", container: "o", cut: "x" } as const;

/** Longer strings are cut. No operand is this long, so only wildcards can tell the difference. */
const MAX_STRING = MAX_FILTER_BYTES;
/** Keeps a leaf within Lucene's 32,766 bytes, at three for each UTF-16 unit. */
const MAX_PATH_LENGTH = 6_000;
/** Every leaf repeats its path, so a small payload can have large leaves. */
const MAX_LEAVES_LENGTH = 2 ** 20;

/** Every string field. A new one fails to compile here, because the documents that are already stored lack its leaf. */
const ATTRIBUTES = Object.keys({
  id: true,
  source: true,
  type: true,
  subject: true,
  dataschema: true,
  datacontenttype: true,
  principal: true,
} satisfies Record<StringField["name"], true>) as readonly StringField["name"][];

/** Returns what an event is found by. Never throws, and takes linear time. */
export function indexedTerms(stored: StoredEvent): IndexedTerms {
  const { event } = stored;
  const examined = examine(stored);
  const leaves = event.time === undefined ? [] : [leafOf("time", "container")];
  for (const name of ATTRIBUTES) addValue(leaves, name, textOf(examined, { kind: "string", name }));
  for (const tag of examined.tags()) addValue(leaves, "tags", tag);
  for (const [name, text] of event.extensions) {
    const path = pathOf("ext", [name]);
    if (path.length > MAX_PATH_LENGTH) continue;
    addValue(leaves, path, text);
    addValue(leaves, path, numberOf(text));
  }
  const root = examined.json();
  const words = new Set<string>();
  const addWord = (lower: string, start: number, end: number): void => {
    if (end - start > 1) words.add(lower.slice(start, end));
  };
  if (hasIrregularWords(examined)) words.add(NOT_INDEXED);
  else {
    for (const text of examined.texts()) forEachWord(text, addWord);
    for (const integer of examined.integers()) words.add(integerWord(integer));
  }
  return { leaves: root === undefined ? leaves : leaves.concat(payloadLeaves(root)), words: [...words] };
}

/** The entry in `words` for an integer in the payload. No word of a text begins like it. */
export function integerWord(decimal: string): string {
  return `#${decimal}`;
}

/**
 * Whether the evaluator goes by anything but the words of the event's texts: by substrings if the event is very large,
 * or by the words of a payload that cannot be searched otherwise.
 */
function hasIrregularWords(examined: ExaminedEvent): boolean {
  const [{ event }, payload] = [examined.stored, examined.payload()];
  if (payload?.kind === "unreadable" && payload.text !== undefined)
    if (termsOf(event, payload).length > termsOf({ ...event, data: undefined }).length) return true;
  const texts = [event.id, event.source, event.type, event.subject ?? "", ...event.extensions.values()];
  const size = texts.reduce((sum, { length }) => sum + length + 1, event.data?.bytes.byteLength ?? 0);
  // No character gives two terms, which spares nearly every event from being hashed.
  return size > MAX_TERMS / 2 && termsOf(event, payload).includes(INCOMPLETE_TERM);
}

function payloadLeaves(root: JsonNode): readonly string[] {
  const leaves: string[] = [];
  let length = 0;
  function visit(node: JsonNode, path: string, depth: number): boolean {
    addValue(leaves, path, node);
    length += leaves.at(-1)!.length;
    if (leaves.length > MAX_TERMS || length > MAX_LEAVES_LENGTH || path.length > MAX_PATH_LENGTH)
      return false;
    if (typeof node !== "object" || node === null || isDecimal(node) || depth === MAX_PATH) return true;
    if (Array.isArray(node))
      return node.every((element) => visit(element, path + stepOf(ANY_ELEMENT), depth + 1));
    return Object.entries(node).every(([name, member]) => visit(member, path + stepOf(name), depth + 1));
  }
  return visit(root, "data", 0) ? leaves : [NOT_INDEXED];
}

function addValue(leaves: string[], path: string, node: JsonNode | undefined): void {
  if (node === undefined) return;
  if (typeof node === "string") {
    if (node.length > MAX_STRING) leaves.push(leafOf(path, "cut"));
    leaves.push(leafOf(path, "string", node.length > MAX_STRING ? cut(node) : node));
  } else if (typeof node === "number")
    leaves.push(leafOf(path, "number", sortable(decimalOf(String(node))!)));
  else if (typeof node === "boolean" || node === null) leaves.push(leafOf(path, "constant", String(node)));
  else leaves.push(isDecimal(node) ? leafOf(path, "number", sortable(node)) : leafOf(path, "container"));
}

/** Ends in U+0000, which no string contains, so that a pattern cannot take the cut for the string's end. */
function cut(text: string): string {
  return `${text.slice(0, MAX_STRING).replace(/[\ud800-\udbff]$/, "")}\0`;
}

/** The path of a leaf. It does not tell an array's elements apart. */
export function pathOf(root: "ext" | "data", segments: readonly Segment[]): string {
  return root + segments.map(stepOf).join("");
}

function stepOf(segment: Segment): string {
  return typeof segment === "string" ? `.${segment.replaceAll(/[\\.[=]/g, "\\$&")}` : "[]";
}

/** A leaf or, with fewer arguments, the start of all such leaves. */
export function leafOf(path: string, type?: keyof typeof TYPES, value = ""): string {
  return `${path}=${type === undefined ? "" : TYPES[type]}${value}`;
}

/** Makes every exponent of a searchable number four digits long. */
const EXPONENT_BIAS = 5_000;

/** A text that sorts as the number does: its sign, its exponent and all its digits. */
export function sortable({ isNegative, digits, exponent }: Decimal): string {
  if (digits === "") return "1";
  if (!isNegative) return `2${EXPONENT_BIAS + exponent}${digits}`;
  // More digits make a negative number smaller, so its end sorts after every digit.
  return `0${EXPONENT_BIAS - exponent}${digits.replaceAll(/\d/g, (digit) => String(9 - Number(digit)))}:`;
}
