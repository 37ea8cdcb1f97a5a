import { isDeepStrictEqual } from "node:util";

import {
  CST,
  Document,
  type ErrorCode,
  isAlias,
  isCollection,
  isMap,
  isNode,
  isScalar,
  isSeq,
  type Node,
  type Pair,
  parseAllDocuments,
  Parser,
  type ScalarTag,
  type ToStringOptions,
  visit,
  type YAMLMap,
  type YAMLSeq,
} from "yaml";

import { escapeControls } from "../output/control-characters.ts";
import { isObject, parseExact } from "./exact-json.ts";
import { INVISIBLE, invisibleError, rejectFence } from "./pasted.ts";

type Members = Readonly<Record<string, unknown>>;

/** A document that is being updated, and the new values of the anchors that the update has passed. */
interface Edit {
  readonly document: Document;
  readonly anchors: Map<string, unknown>;
}

/** Keeps all the digits of a number that is written as in JSON. */
const EXACT_NUMBER: ScalarTag = {
  tag: "tag:yaml.org,2002:float",
  default: true,
  test: /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/,
  resolve: parseExact,
  identify: (value) => JSON.isRawJSON(value),
  stringify: ({ value }) => JSON.stringify(value),
};

/** The errors whose messages can repeat a part of the text. */
const QUOTING_ERRORS: ReadonlySet<ErrorCode> = new Set([
  "BAD_DIRECTIVE",
  "BAD_DQ_ESCAPE",
  "TAG_RESOLVE_FAILED",
  "UNEXPECTED_TOKEN",
]);

/**
 * Finds an invisible character where it would hide syntax in text without quotes: at the start, after a dash, a colon or a single
 * word, or before a comment.
 */
const MISPLACED = `(?<=^|^-|:)${INVISIBLE}|${INVISIBLE}#|${INVISIBLE}$(?<=^[^ ]+)`;

const QUOTE = "If the value there is text, put it in single quotes.";

/** How many characters the aliases of a file may stand for. It replaces the library's limit of 100 uses of an anchor. */
const MAX_ALIASED_LENGTH = 10_000_000;
const ANY_ALIAS_COUNT = { maxAliasCount: -1 };

/** The common ways to lay out YAML. */
const LAYOUTS: readonly ToStringOptions[] = [2, 4].flatMap((indent) =>
  [true, false].flatMap((indentSeq) =>
    [false, true].flatMap((flowCollectionPadding) =>
      [0, 80].map((lineWidth) => ({ indent, indentSeq, flowCollectionPadding, lineWidth })),
    ),
  ),
);

/**
 * Like `parseExact`, for one YAML 1.2 document. Empty documents around it are ignored. Throws an Error with a line number if it
 * is invalid, or has what JSON cannot express.
 *
 * @param mayQuote false if the text can have a secret in it, which the error must then not repeat.
 */
export function parseYaml(source: string, mayQuote = true): unknown {
  const text = withLineFeeds(source);
  const { document } = parse(text, mayQuote);
  const rejected = (node: Node, problem: string): Error =>
    new Error(`The value at line ${lineAt(text, node.range![0])} ${problem}`);
  const anchors = new Map<string, Node>();
  /** For each node with aliases in it, the length of the text that they stand for. */
  const aliased = new Map<unknown, number>();
  visit(document, {
    Alias(_, alias, path) {
      const target = anchors.get(alias.source);
      if (target === undefined)
        throw rejected(alias, "is an alias without an anchor before it. If it is text, put it in quotes.");
      if (path.includes(target)) throw rejected(alias, "is an alias that refers to itself.");
      const length = target.range![1] - target.range![0] + (aliased.get(target) ?? 0);
      for (const ancestor of path) aliased.set(ancestor, (aliased.get(ancestor) ?? 0) + length);
      if (aliased.get(document)! > MAX_ALIASED_LENGTH)
        throw rejected(alias, "makes the aliases expand to over 10 million characters. Use fewer.");
    },
    Value(_, node) {
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
      if (isScalar(node) && typeof node.value === "number" && !Number.isFinite(node.value))
        throw rejected(node, `is ${node.value}, which JSON does not have.`);
    },
  });
  return parseExact(JSON.stringify(document.toJS(ANY_ALIAS_COUNT)));
}

/** For a valid YAML text, returns what finds the line of a key or item. If there is none, it gives the nearest above it. */
export function createLineFinder(source: string): (path: readonly string[]) => number {
  const text = withLineFeeds(source);
  let document: Document | undefined;
  return (path) => {
    document ??= parse(text).document;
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
  quoteInvisible(document);
  // Text with a control character is always in double quotes, where an escape is valid.
  return escapeControls(document.toString({ lineWidth: 0, flowCollectionPadding: false }));
}

/** Returns a YAML text with another value. What is the same keeps its place, style and comments, and merges stay if they can. */
export function updateYaml(
  text: string,
  value: unknown,
  { inlineLists = false }: { readonly inlineLists?: boolean } = {},
): string {
  const { document, before, after } = parse(withLineFeeds(text));
  const lines = new Set(text.split(/\r\n?|\n/));
  const changedLines = (layout: ToStringOptions): number =>
    document
      .toString(layout)
      .split("\n")
      .filter((line) => !lines.has(line)).length;
  const counts = LAYOUTS.map(changedLines);
  const layout = LAYOUTS[counts.indexOf(Math.min(...counts))];
  const edit: Edit = { document, anchors: new Map() };
  document.contents = update(edit, document.contents, value) as Document["contents"];
  if (inlineLists) inlineNewLists(document);
  quoteInvisible(document);
  const ending = ["\r\n", "\n", "\r"].find((each) => text.includes(each)) ?? "\n";
  const updated = (before + document.toString(layout) + after).replace(/\r?\n/g, ending);
  // For example, a new key "<<" would be read as a merge.
  if (!isDeepStrictEqual(parseYaml(updated), value))
    throw new Error("It cannot be updated in place. Delete it, and run the command again.");
  return updated;
}

/** YAML allows a line to end in CR alone, but the library does not. */
function withLineFeeds(text: string): string {
  return text.replace(/\r(?!\n)/g, "\n");
}

/** Returns the one document that is not empty, and the text of the empty ones around it. */
function parse(text: string, mayQuote = true): { document: Document; before: string; after: string } {
  const documents = parseAllDocuments(text, {
    schema: "core",
    merge: true,
    stringKeys: true,
    resolveKnownTags: false,
    customTags: (tags) => [EXACT_NUMBER, ...tags],
  });
  const [document = documents[0] ?? new Document(), another] = documents.filter((each) => !isEmpty(each));
  const reports = "empty" in documents ? [documents] : documents;
  const [problem] = reports.flatMap(({ errors, warnings }) => [...errors, ...warnings]);
  // These three come first, because the syntax errors that follow from them do not name them.
  if (problem !== undefined) rejectFence(text);
  rejectInvisible(text, document, problem?.pos[0]);
  const tag = findUnknownTag(text, document);
  if (tag !== undefined) {
    const word = mayQuote ? `"${tag.source}"` : 'a word that starts with "!"';
    const advice = `${QUOTE} To negate a filter, write NOT.`;
    throw new Error(`Invalid YAML at line ${lineAt(text, tag.offset)}: ${word} is read as a tag. ${advice}`);
  }
  if (problem !== undefined) {
    const message = problem.message.split("\n")[0]!.replace(/:$/, ".");
    if (mayQuote || !QUOTING_ERRORS.has(problem.code)) throw new Error(message);
    throw new Error(`Invalid YAML at line ${lineAt(text, problem.pos[0])}. ${QUOTE}`);
  }
  if (another !== undefined) {
    const line = lineAt(text, another.range[0]);
    throw new Error(`It has several YAML documents: another starts at line ${line}. Give each its own file.`);
  }
  const index = documents.findIndex((each) => each === document);
  const before = text.slice(0, documents[index - 1]?.range[2] ?? 0);
  return { document, before, after: index + 1 < documents.length ? text.slice(document.range![2]) : "" };
}

function isEmpty({ contents }: Document.Parsed): boolean {
  return contents === null || (isScalar(contents) && contents.range[0] === contents.range[1]);
}

/** Looks at the tokens, because the library accepts a lone "!", and then drops it from the value. */
function findUnknownTag(text: string, { directives, schema }: Document): CST.SourceToken | undefined {
  const tags: CST.SourceToken[] = [];
  for (const token of new Parser().parse(text)) {
    if (token.type === "document")
      CST.visit(
        token,
        ({ start, sep = [] }) => void tags.push(...[...start, ...sep].filter(({ type }) => type === "tag")),
      );
  }
  return tags.find(
    ({ source }) => !schema.tags.some(({ tag }) => tag === directives!.tagName(source, () => {})),
  );
}

/** YAML reads such a character as a letter, so a key that is indented with it is valid, but is another key in another place. */
function rejectInvisible(text: string, document: Document, errorOffset: number | undefined): void {
  if (text.search(INVISIBLE) < 0) return;
  visit(document, {
    Scalar(role, { type, range }) {
      if (type !== "PLAIN") return;
      const [start, end] = range!;
      // A value after its key cannot change the structure, and released versions export such values without quotes.
      if (role === "value" && text.slice(text.lastIndexOf("\n", start) + 1, start).includes(":")) return;
      const index = text.slice(start, end).search(role === "key" ? `${MISPLACED}|${INVISIBLE}$` : MISPLACED);
      if (index >= 0) throw invisibleError(text, start + index);
    },
  });
  if (errorOffset !== undefined && text.charAt(errorOffset).search(INVISIBLE) === 0)
    throw invisibleError(text, errorOffset);
}

/** Quotes the new texts that `rejectInvisible` could reject. */
function quoteInvisible(document: Document): void {
  visit(document, {
    Scalar(_, node) {
      if (node.range === undefined && typeof node.value === "string" && node.value.search(INVISIBLE) >= 0)
        node.type = "QUOTE_DOUBLE";
    },
  });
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
function update(edit: Edit, node: unknown, value: unknown): unknown {
  const { document, anchors } = edit;
  if (isAlias(node)) {
    const shared = anchors.get(node.source);
    if (isDeepStrictEqual(shared, value)) return node;
    const isExtended = isObject(value) && canMerge(shared, value) && overlap(shared, value);
    if (isExtended) return updateMap(edit, document.createNode({ "<<": node }), value);
  } else if (isNode(node) && node.anchor !== undefined) anchors.set(node.anchor, value);
  if (isMap(node) && isObject(value)) return updateMap(edit, node, value);
  if (isSeq(node) && Array.isArray(value)) return updateSequence(edit, node, value);
  if (!isAlias(node) && !isCollection(node) && jsonOf(document, node) === JSON.stringify(value)) return node;
  const created = document.createNode(value, { aliasDuplicateObjects: false });
  if (!isNode(node)) return created;
  const { anchor, comment, commentBefore, spaceBefore } = node;
  const isText = isScalar(node) && typeof node.value === "string" && typeof value === "string";
  Object.assign(created, { anchor, comment, commentBefore, spaceBefore }, isText && { type: node.type });
  return created;
}

function updateMap(edit: Edit, map: YAMLMap, value: Members): YAMLMap {
  // An empty mapping can only be written as {}, which says nothing about the style that its author prefers.
  if (map.items.length === 0 && Object.keys(value).length > 0) map.flow = false;
  const remaining = new Map(Object.entries(value));
  let merged: Members[] = [];
  map.items = map.items.filter((pair) => {
    const key = keyOf(pair.key);
    if (key === "<<") return (merged = updateMerge(edit, pair, value)).length > 0;
    if (remaining.has(key)) pair.value = update(edit, pair.value, value[key]);
    return remaining.delete(key);
  });
  for (const [key, each] of remaining) {
    const inherited = merged.find((members) => Object.hasOwn(members, key))?.[key];
    if (!isDeepStrictEqual(inherited, each))
      map.items.push(edit.document.createPair(key, each, { aliasDuplicateObjects: false }));
  }
  return map;
}

/** Removes from a merge the mappings that do not fit into `value`, and returns the values of the others. */
function updateMerge(edit: Edit, pair: Pair, value: Members): Members[] {
  const merged: Members[] = [];
  const kept = (isSeq(pair.value) ? pair.value.items : [pair.value]).filter((node) => {
    const members = isAlias(node)
      ? edit.anchors.get(node.source)
      : parseExact(jsonOf(edit.document, node) ?? "null");
    if (!canMerge(members, value)) return false;
    update(edit, node, members);
    merged.push(members);
    return true;
  });
  if (isSeq(pair.value)) pair.value.items = kept;
  return merged;
}

/** A mapping can override a merged key, but cannot remove one. */
function canMerge(members: unknown, value: Members): members is Members {
  return isObject(members) && Object.keys(members).every((key) => Object.hasOwn(value, key));
}

function overlap(first: Members, second: Members): boolean {
  return Object.keys(first).some((key) => isDeepStrictEqual(first[key], second[key]));
}

function updateSequence(edit: Edit, sequence: YAMLSeq, values: readonly unknown[]): YAMLSeq {
  // An item that only moves takes its comment along. The others change in order.
  const byJson = Map.groupBy(sequence.items, (item) => jsonOf(edit.document, item));
  const same = values.map((value) => byJson.get(JSON.stringify(value))?.shift());
  const kept = new Set(same);
  const others = sequence.items.filter((item) => !kept.has(item));
  const isResized = values.length !== sequence.items.length;
  sequence.items = same.map((item) => item ?? (isResized ? undefined : others.shift()));
  for (const [index, value] of values.entries())
    sequence.items[index] = update(edit, sequence.items[index], value);
  return sequence;
}

function jsonOf(document: Document, node: unknown): string | undefined {
  try {
    return JSON.stringify(isNode(node) ? node.toJS(document, ANY_ALIAS_COUNT) : node);
  } catch {
    // It has an alias whose anchor is gone.
    return undefined;
  }
}
