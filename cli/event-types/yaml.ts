import { isDeepStrictEqual } from "node:util";

import {
  type Document,
  isMap,
  isNode,
  isScalar,
  isSeq,
  parseDocument,
  type ScalarTag,
  type ToStringOptions,
  visit,
  type YAMLMap,
  type YAMLSeq,
} from "yaml";

import { isExactNumber, isObject, parseExact } from "./definition.ts";

/** Keeps all the digits of a number that is written as in JSON. */
const EXACT_NUMBER: ScalarTag = {
  tag: "tag:yaml.org,2002:float",
  default: true,
  test: /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/,
  resolve: parseExact,
  identify: isExactNumber,
  stringify: ({ value }) => JSON.stringify(value),
};

/** The common ways to lay out YAML. */
const LAYOUTS: readonly ToStringOptions[] = [2, 4].flatMap((indent) =>
  [true, false].flatMap((indentSeq) =>
    [false, true].flatMap((flowCollectionPadding) =>
      [0, 80].map((lineWidth) => ({ indent, indentSeq, flowCollectionPadding, lineWidth })),
    ),
  ),
);

/** Like `parseExact`, for one YAML 1.2 document. Throws an Error if it is invalid, or has what JSON cannot express. */
export function parseYaml(text: string): unknown {
  const document = parse(text);
  visit(document, {
    Alias(_, alias, path) {
      if (path.includes(alias.resolve(document)!))
        throw new Error(`The alias *${alias.source} refers to itself.`);
    },
  });
  const json = JSON.stringify(document.toJS(), (key, value: unknown) => {
    if (typeof value === "number" && !Number.isFinite(value))
      throw new Error(`The value of ${JSON.stringify(key)} is ${value}, which JSON does not have.`);
    return value;
  });
  return parseExact(json);
}

/** Returns a YAML text with another value. What is the same keeps its place, style and comments. */
export function updateYaml(text: string, value: unknown): string {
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
  const updated = document.toString(layout).replace(/\r?\n/g, text.includes("\r\n") ? "\r\n" : "\n");
  // For example, a new key "<<" would be read as a merge.
  if (!isDeepStrictEqual(parseYaml(updated), value))
    throw new Error("It cannot be updated as YAML. Delete it, and pull again to get it as JSON.");
  return updated;
}

function parse(text: string): Document {
  const document = parseDocument(text, {
    schema: "core",
    merge: true,
    stringKeys: true,
    resolveKnownTags: false,
    customTags: (tags) => [EXACT_NUMBER, ...tags],
  });
  const [problem] = [...document.errors, ...document.warnings];
  if (problem === undefined) return document;
  if (problem.code === "MULTIPLE_DOCS")
    throw new Error("It has several YAML documents. Give each its own file.");
  throw new Error(problem.message.split("\n")[0]!.replace(/:$/, "."));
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
  const remaining = new Map(Object.entries(value));
  const keyOf = (key: unknown): string => String(isScalar(key) ? key.value : key);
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
