import { type JsonNode } from "../filter/examine.ts";
import { numberOf } from "../filter/nodes.ts";
import { parseFilter } from "../filter/parse.ts";
import { printedField, printFilter } from "../filter/print.ts";
import { simplified } from "../filter/suggest.ts";
import { type Condition, type DataField, type Filter, type Segment, type Text } from "../filter/tree.ts";
import { ANY_ELEMENT, MAX_PATH } from "../search/terms.ts";
import { escaped, isOfWantedKind, kindOf, kindWantedBy, valuesAt } from "./mismatch-text.ts";

type DataCondition = Exclude<Condition, Text> & { readonly field: DataField };

/**
 * Warns if recent payloads have a filter's paths with another JSON type or spelling, and gives the filter that reads them, if
 * there is one. A path that is absent or null causes no warning. The warning quotes no value of an event.
 */
export function describePayloadMismatch(filter: Filter, payloads: readonly JsonNode[]): string | undefined {
  const facts = new Set<string>();
  let isCorrectable = true;

  const valuesOf = (path: readonly Segment[]): JsonNode[] => payloads.flatMap((root) => valuesAt(root, path));

  function respell(path: readonly Segment[]): readonly Segment[] {
    const found: Segment[] = [];
    for (const segment of path) {
      const isMissing = typeof segment === "string" && valuesOf([...found, segment]).length === 0;
      found.push(isMissing ? (findSimilarName(segment, valuesOf(found)) ?? segment) : segment);
    }
    return valuesOf(found).length > 0 ? found : path;
  }

  function correctCondition(original: DataCondition): DataCondition {
    const condition = withPath(original, respell(original.field.path));
    const [name, written] = [printedField(condition.field), printedField(original.field)];
    if (name !== written) facts.add(`${name}, not ${written}`);
    const wanted = kindWantedBy(condition);
    if (wanted === undefined || wanted === "null") return condition;

    const values = valuesOf(condition.field.path).filter(hasContent);
    const missed = values.filter((value) => !isOfWantedKind(condition, value));
    if (missed.length === 0) return condition;
    if (values.every(Array.isArray) && condition.field.path.length < MAX_PATH) {
      facts.add(`${name} as an array, not as ${wanted}`);
      return correctCondition(withPath(condition, [...condition.field.path, ANY_ELEMENT]));
    }
    const retyped = withOtherType(condition);
    const readable = retyped && missed.find((value) => isOfWantedKind(retyped, value));
    if (missed.length < values.length) {
      // Only number() reads two types, as it must if producers in several languages send the same event.
      if (readable === undefined || retyped?.kind !== "numeric") return condition;
      facts.add(`${name} both as text and as a number`);
      return retyped;
    }
    facts.add(`${name} as ${kindOf(readable ?? missed[0]!)}, not as ${wanted}`);
    if (readable === undefined) isCorrectable = false;
    return retyped ?? condition;
  }

  /** Whether an alternative of another type or spelling reads the path, as in `data.a = 5 OR data.a = "5"` or `data.a:5`. */
  function isCovered(node: Filter, alternatives: readonly Filter[]): boolean {
    if (!isOnData(node)) return false;
    const namesOf = ({ field }: DataCondition): string =>
      simplified(printedField(field).replaceAll("[*]", ""));
    const formOf = (each: DataCondition): string => `${printedField(each.field)} ${kindWantedBy(each)}`;
    return alternatives
      .filter(isOnData)
      .filter((other) => namesOf(other) === namesOf(node) && formOf(other) !== formOf(node))
      .some((other) =>
        valuesOf(other.field.path).some((value) => hasContent(value) && isOfWantedKind(other, value)),
      );
  }

  function correct(node: Filter): Filter {
    switch (node.kind) {
      case "and":
        return { ...node, of: node.of.map(correct) };
      case "or":
        return { ...node, of: node.of.map((each) => (isCovered(each, node.of) ? each : correct(each))) };
      case "not":
        return { ...node, of: correct(node.of) };
      case "visible":
      case "erased":
        return node;
      default:
        return isOnData(node) ? correctCondition(node) : node;
    }
  }

  const corrected = printFilter(correct(filter));
  if (facts.size === 0) return undefined;
  const advice =
    isCorrectable && parseFilter(corrected).ok
      ? `This filter reads them: ${corrected}`
      : "Compare the filter with one of these events.";
  return escaped(`Recent events have ${[...facts].join(", and ")}. ${advice}`);
}

/** Null and an empty array do not show which type a field has when it is set. */
function hasContent(value: JsonNode): boolean {
  return Array.isArray(value) ? value.length > 0 : value !== null;
}

function isOnData(filter: Filter): filter is DataCondition {
  return "field" in filter && filter.field.kind === "data";
}

function withPath(condition: DataCondition, path: readonly Segment[]): DataCondition {
  return { ...condition, field: { kind: "data", path } } as DataCondition;
}

/** Finds a member whose name differs only in case and separators. One that differs in a letter may be another field. */
function findSimilarName(name: string, parents: readonly JsonNode[]): string | undefined {
  return parents
    .flatMap((parent) => (kindOf(parent) === "an object" ? Object.keys(parent!) : []))
    .find((each) => simplified(each) === simplified(name));
}

/** The same comparison for the other JSON type in which its value can be written, if there is one. */
function withOtherType(condition: DataCondition): DataCondition | undefined {
  if (condition.kind !== "compare") return undefined;
  const { field, op, value } = condition;
  if (value.kind === "number") return { kind: "numeric", field, op, value };
  if (value.kind === "constant")
    return { kind: "compare", field, op, value: { kind: "string", text: String(value.value) } };
  if (value.kind !== "string") return undefined;
  if (numberOf(value.text) !== undefined)
    return { kind: "numeric", field, op, value: { kind: "number", decimal: value.text } };
  if (op !== "=" || (value.text !== "true" && value.text !== "false")) return undefined;
  return { kind: "compare", field, op, value: { kind: "constant", value: value.text === "true" } };
}
