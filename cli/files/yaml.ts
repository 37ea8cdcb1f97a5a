import { isDeepStrictEqual } from "node:util";

import {
  Document,
  type ErrorCode,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  type Node,
  parseDocument,
  type ScalarTag,
  type ToStringOptions,
  visit,
  type YAMLMap,
  type YAMLSeq,
} from "yaml";

import { escapeControls } from "../output/control-characters.ts";
import { isExactNumber, isObject, parseExact } from "./exact-json.ts";

/** Keeps all the digits of a number that is written as in JSON. */
const EXACT_NUMBER: ScalarTag = {
  tag: "tag:yaml.org,2002:float",
  default: true,
  test: /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/,
  resolve: parseExact,
  identify: isExactNumber,
  stringify: ({ value }) => JSON.stringify(value),
};

/** The errors whose messages can repeat a part of the text. */
const QUOTING_ERRORS: ReadonlySet<ErrorCode> = new Set([
  "BAD_DIRECTIVE",
  "BAD_DQ_ESCAPE",
  "TAG_RESOLVE_FAILED",
  "UNEXPECTED_TOKEN",
]);

/** The common ways to lay out YAML. */
const LAYOUTS: readonly ToStringOptions[] = [2, 4].flatMap((indent) =>
  [true, false].flatMap((indentSeq) =>
    [false, true].flatMap((flowCollectionPadding) =>
      [0, 80].map((lineWidth) => ({ indent, indentSeq, flowCollectionPadding, lineWidth })),
    ),
  ),
);

/**
 * Like `parseExact`, for one YAML 1.2 document. Throws an Error with a line number if it is invalid, or has what JSON cannot
 * express.
 *
 * @param mayQuote false if the text can have a secret in it, which the error must then not repeat.
 */
export function parseYaml(text: string, mayQuote = true): unknown {
  const document = parse(text, mayQuote);
  const rejected = (node: Node, problem: string): Error =>
    new Error(`The value at line ${lineAt(text, node.range![0])} ${problem}`);
  visit(document, {
    Alias(_, alias, path) {
      const target = alias.resolve(document);
      if (target === undefined)
        throw rejected(alias, "is an alias without an anchor before it. If it is text, put it in quotes.");
      if (path.includes(target)) throw rejected(alias, "is an alias that refers to itself.");
    },
    Scalar(_, scalar) {
      if (typeof scalar.value === "number" && !Number.isFinite(scalar.value))
        throw rejected(scalar, `is ${scalar.value}, which JSON does not have.`);
    },
  });
  return parseExact(JSON.stringify(document.toJS()));
}

/** For a valid YAML text, returns what finds the line of a key or item. If there is none, it gives the nearest above it. */
export function createLineFinder(text: string): (path: readonly string[]) => number {
  const document = parse(text);
  return (path) => {
    let node: unknown = document.contents;
    let found = node;
    for (const step of path) {
      if (isAlias(node)) node = node.resolve(document);
      const pair = isMap(node) ? node.items.find(({ key }) => keyOf(key) === step) : undefined;
      node = isSeq(node) ? node.items[Number(step)] : pair?.value;
      found = pair?.key ?? node ?? found;
    }
    return lineAt(text, (isNode(found) && found.range?.[0]) || 0);
  };
}

/** Writes a value as YAML, with each list on one line. Text that YAML 1.1 would misread, such as `no`, is quoted too. */
export function formatYaml(value: unknown): string {
  const document = new Document(value, { compat: "yaml-1.1", aliasDuplicateObjects: false });
  inlineNewLists(document);
  // Text with a control character is always in double quotes, where an escape is valid.
  return escapeControls(document.toString({ lineWidth: 0, flowCollectionPadding: false }));
}

/** Returns a YAML text with another value. What is the same keeps its place, style and comments. */
export function updateYaml(
  text: string,
  value: unknown,
  { inlineLists = false }: { readonly inlineLists?: boolean } = {},
): string {
  const document = parse(text);
  const lines = new Set(text.split(/\r?\n/));
  const changedLines = (layout: ToStringOptions): number =>
    document
      .toString(layout)
      .split("\n")
      .filter((line) => !lines.has(line)).length;
  const counts = LAYOUTS.map(changedLines);
  const layout = LAYOUTS[counts.indexOf(Math.min(...counts))];
  document.contents = update(document, document.contents, value) as Document["contents"];
  if (inlineLists) inlineNewLists(document);
  const updated = document.toString(layout).replace(/\r?\n/g, text.includes("\r\n") ? "\r\n" : "\n");
  // For example, a new key "<<" would be read as a merge.
  if (!isDeepStrictEqual(parseYaml(updated), value))
    throw new Error("It cannot be updated in place. Delete it, and run the command again.");
  return updated;
}

function parse(text: string, mayQuote = true): Document {
  const document = parseDocument(text, {
    schema: "core",
    merge: true,
    stringKeys: true,
    resolveKnownTags: false,
    customTags: (tags) => [EXACT_NUMBER, ...tags],
  });
  const [problem] = [...document.errors, ...document.warnings];
  if (problem === undefined) return document;
  const line = lineAt(text, problem.pos[0]);
  if (problem.code === "MULTIPLE_DOCS")
    throw new Error(`It has several YAML documents: another starts at line ${line}. Give each its own file.`);
  const message = problem.message.split("\n")[0]!.replace(/:$/, ".");
  if (mayQuote || !QUOTING_ERRORS.has(problem.code)) throw new Error(message);
  throw new Error(`Invalid YAML at line ${line}. If the value there is text, put it in single quotes.`);
}

function inlineNewLists(document: Document): void {
  visit(document, { Seq: (_, sequence) => void (sequence.flow ||= sequence.range === undefined) });
}

function lineAt(text: string, offset: number): number {
  return text.slice(0, offset).split("\n").length;
}

function keyOf(key: unknown): string {
  return String(isScalar(key) ? key.value : key);
}

/** Goes in the order of the text, so that an alias is compared with what its anchor has become. */
function update(document: Document, node: unknown, value: unknown): unknown {
  if (jsonOf(document, node) === JSON.stringify(value)) return node;
  if (isMap(node) && isObject(value)) return updateMap(document, node, value);
  if (isSeq(node) && Array.isArray(value)) return updateSequence(document, node, value);
  const created = document.createNode(value, { aliasDuplicateObjects: false });
  if (!isNode(node)) return created;
  const { comment, commentBefore, spaceBefore } = node;
  const isText = isScalar(node) && typeof node.value === "string" && typeof value === "string";
  return Object.assign(created, { comment, commentBefore, spaceBefore }, isText && { type: node.type });
}

function updateMap(document: Document, map: YAMLMap, value: Readonly<Record<string, unknown>>): YAMLMap {
  // An empty mapping can only be written as {}, which says nothing about the style that its author prefers.
  if (map.items.length === 0) map.flow = false;
  const remaining = new Map(Object.entries(value));
  map.items = map.items.filter(({ key }) => remaining.has(keyOf(key)));
  for (const pair of map.items) {
    pair.value = update(document, pair.value, remaining.get(keyOf(pair.key)));
    remaining.delete(keyOf(pair.key));
  }
  for (const [key, each] of remaining) map.items.push(document.createPair(key, each));
  return map;
}

function updateSequence(document: Document, sequence: YAMLSeq, values: readonly unknown[]): YAMLSeq {
  // An item that only moves takes its comment along. The others change in order.
  const byJson = Map.groupBy(sequence.items, (item) => jsonOf(document, item));
  const same = values.map((value) => byJson.get(JSON.stringify(value))?.shift());
  const kept = new Set(same);
  const others = sequence.items.filter((item) => !kept.has(item));
  const isResized = values.length !== sequence.items.length;
  sequence.items = same.map((item) => item ?? (isResized ? undefined : others.shift()));
  for (const [index, value] of values.entries())
    sequence.items[index] = update(document, sequence.items[index], value);
  return sequence;
}

function jsonOf(document: Document, node: unknown): string | undefined {
  try {
    return JSON.stringify(isNode(node) ? node.toJS(document) : node);
  } catch {
    // It has an alias whose anchor is gone.
    return undefined;
  }
}
