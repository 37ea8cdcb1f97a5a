import { decimalOf, isDecimal, MAX_DIGITS, plainLength, toPlain } from "../filter/decimal.ts";
import { textOf } from "../filter/evaluate.ts";
import { type ExaminedEvent, type JsonNode } from "../filter/examine.ts";
import { takeField } from "../filter/field.ts";
import { someAt } from "../filter/nodes.ts";
import { createScanner, take } from "../filter/syntax/scanner.ts";
import {
  type DataField,
  type ExtensionField,
  type Field,
  type Filter,
  type StringField,
} from "../filter/tree.ts";
import { CAUSATION_ID } from "../journey/causes.ts";
import { ANY_ELEMENT } from "../search/terms.ts";

// An expectation's `match` says what ties a follow-up to the first event: a field of each has the same value.

type MatchField = StringField | ExtensionField | DataField;

/** A parsed `match`. */
export interface Match {
  readonly first: MatchField;
  readonly followUp: MatchField;
  /** The follow-up names the first event as its cause. */
  readonly isByCause: boolean;
}

export const DEFAULT_MATCH = "subject";

const BY_CAUSE: Match = {
  first: { kind: "string", name: "id" },
  followUp: { kind: "extension", name: CAUSATION_ID },
  isByCause: true,
};

const FORMS =
  'Use "subject", "cause", one field such as "data.order", or a field of each event, such as "subject=data.invoice".';

/** A longer value is no identifier, and would make a search for many of them large. */
const MAX_VALUE_LENGTH = 1_024;

/** Parses a `match`. If it is invalid, returns sentences that say what to write instead. */
export function parseMatch(text: string): Match | string {
  if (text.trim() === "cause") return BY_CAUSE;
  const scanner = createScanner(text.trim());
  const first = takeField(scanner);
  const followUp = take(scanner, /\s*=\s*/y) === undefined ? first : takeField(scanner);
  const result = scanner.result(() => text);
  if (!result.ok) return `${result.violations[0].description.replace(/^At \d+: /, "")} ${FORMS}`;
  if (scanner.at < scanner.text.length) return FORMS;
  if (!isMatchField(first) || !isMatchField(followUp))
    return `Events cannot be matched by a time, severity, tag or position. ${FORMS}`;
  if (first.kind === "data" && first.path.includes(ANY_ELEMENT))
    return "[*] does not name one value of the first event. Give an index, such as [0].";
  return { first, followUp, isByCause: false };
}

function isMatchField(field: Field | undefined): field is MatchField {
  return field?.kind === "string" || field?.kind === "extension" || field?.kind === "data";
}

/** The values of a field that can be matched, as text. A number is in plain notation, so 17 and 17.0 equal the text "17". */
export function valuesOf(event: ExaminedEvent, field: MatchField): readonly string[] {
  const texts: (string | undefined)[] = [];
  const collect = (node: JsonNode): false => {
    texts.push(toText(node));
    return false;
  };
  if (field.kind === "data") someAt(event.json() ?? null, field.path, 0, collect);
  else texts.push(textOf(event, field));
  return texts.filter((text): text is string => Boolean(text) && text!.length <= MAX_VALUE_LENGTH);
}

function toText(node: JsonNode): string | undefined {
  if (typeof node === "string") return node;
  if (typeof node === "number") return plainNumber(String(node));
  const isExact = typeof node === "object" && node !== null && isDecimal(node);
  return isExact && plainLength(node) <= MAX_DIGITS ? toPlain(node) : undefined;
}

function plainNumber(text: string): string | undefined {
  const number = decimalOf(text);
  return number && toText(number);
}

/** The conditions of which an event meets one exactly if {@link valuesOf} has this value. */
export function hasValue(field: MatchField, text: string): readonly Filter[] {
  const asText = { kind: "compare", field, op: "=", value: { kind: "string", text } } as Filter;
  return field.kind === "data" && plainNumber(text) === text
    ? [asText, { kind: "compare", field, op: "=", value: { kind: "number", decimal: text } }]
    : [asText];
}
