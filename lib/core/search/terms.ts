import { type CloudEvent } from "../event.ts";
import { declaredKind, type Payload, readPayload } from "../payload/read.ts";
import { severityOf } from "./severity.ts";
import { tagsOf } from "./tags.ts";
import { forEachWord } from "./words.ts";

// Terms are the hashes by which the term index finds an event. A search looks up the events that have all the terms of
// a condition. Hashes collide, so the index returns a superset, and each condition is rechecked on the row. The hashes
// are stored, so changing anything here invalidates the index for existing rows.

/**
 * The maximum number of terms per event, not counting {@link INCOMPLETE_TERM}. It is more than 256 KiB of JSON usually
 * has, because every word search must read the payloads of events that exceed it.
 */
export const MAX_TERMS = 16_384;
/** Larger payloads are not indexed. */
export const MAX_TERMS_BYTES: number = 256 * 1024;
/** The maximum number of segments in an indexed path. */
export const MAX_PATH = 8;
/** Longer payload strings are indexed only by their words. */
export const MAX_VALUE_LENGTH = 32;

/** The attributes that are indexed for equality. */
export type TermAttribute = "type" | "source" | "subject" | "dataschema" | "datacontenttype";

/** One step of a JSON path: a member name, or any array element. */
export type TermSegment = string | typeof ANY_ELEMENT;

/** A JSON value other than an object or array. Numbers are rounded to doubles. */
export type JsonScalar = string | number | boolean | null;

/** The path step to any element of an array. */
export const ANY_ELEMENT: unique symbol = Symbol("any element");

// The hash is 32-bit FNV-1a over UTF-16 code units, prefixed with the kind's name and U+0000, then mixed with
// MurmurHash3's finalizer so that all bits matter. The result is a signed 32-bit integer.
const FNV_BASIS = 0x811c9dc5 | 0;
const FNV_PRIME = 0x01000193;

function extend(state: number, text: string): number {
  let hash = state;
  for (let at = 0; at < text.length; at += 1) hash = extendUnit(hash, text.charCodeAt(at));
  return hash;
}

function extendUnit(state: number, unit: number): number {
  return Math.imul(state ^ unit, FNV_PRIME);
}

function finish(state: number): number {
  let hash = state ^ (state >>> 16);
  hash = Math.imul(hash, 0x85ebca6b);
  hash ^= hash >>> 13;
  hash = Math.imul(hash, 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

// Values with digits (ids, amounts, times) differ in nearly every event, so their terms are truncated to 20 bits. That
// caps their index entries at 2^20: the posting lists grow, but inserts touch the same pages however many rows there
// are. Other words keep all 32 bits, so a rare word does not collide with a frequent one.
const NUMBERED_BITS = 20;
const NUMBERED_LENGTH = 3;

/** Extends the hash with a value, or a range of it, and returns the term. */
function finishWith(state: number, value: string, from = 0, to: number = value.length): number {
  let hash = state;
  let hasDigit = false;
  for (let at = from; at < to; at += 1) {
    const code = value.charCodeAt(at);
    hash = extendUnit(hash, code);
    if (code >= 0x30 && code <= 0x39) hasDigit = true;
  }
  return hasDigit && to - from >= NUMBERED_LENGTH ? finish(hash) >>> (32 - NUMBERED_BITS) : finish(hash);
}

const start = (kind: string): number => extend(FNV_BASIS, `${kind}\0`);

const WORD = start("word");
const INTEGER = start("integer");
const TAG = start("tag");
const SEVERITY = start("severity");
const EXTENSION = start("ext");
const DATA = start("data");
const OUTLINE = start("outline");
const ATTRIBUTES: Readonly<Record<TermAttribute, number>> = {
  type: start("type"),
  source: start("source"),
  subject: start("subject"),
  dataschema: start("dataschema"),
  datacontenttype: start("datacontenttype"),
};

/** Nearly every event has this media type, so it has no term. */
const USUAL_MEDIA_TYPE = "application/json";
/** Extensions that are indexed only by their words. {@link tagTerm} and {@link severityTerm} cover their meaning. */
const WORDS_ONLY: ReadonlySet<string> = new Set(["tags", "severitynumber", "severitytext"]);

/** Marks an event with too many terms or a payload too large to index. Every search must check such events. */
export const INCOMPLETE_TERM: number = finish(start("incomplete"));

// The functions below return the terms that a condition requires. An event that satisfies it has all of them, or
// INCOMPLETE_TERM. An empty list means that the index cannot narrow the search.

/** The terms required to contain all words of a text. Words of one code unit have no term. */
export function wordTerms(text: string): readonly number[] {
  const terms: number[] = [];
  addWords(text, (term) => terms.push(term));
  return terms;
}

/** The terms required for the payload to have an integer anywhere. Like a word, one of a single digit has no term. */
export function integerTerms(value: number): readonly number[] {
  return hasIntegerTerm(value) ? [finishWith(INTEGER, String(value))] : [];
}

function hasIntegerTerm(value: number): boolean {
  return Number.isInteger(value) && Math.abs(value) >= 10;
}

/** The term of an id. The whole id in lower case counts as one word, whatever its characters. */
export function idTerm(id: string): number {
  return finishWith(WORD, id.toLowerCase());
}

/** The term of a tag. */
export function tagTerm(tag: string): number {
  return finishWith(TAG, tag);
}

/** The term of an OpenTelemetry severity number. */
export function severityTerm(severity: number): number {
  return finish(extend(SEVERITY, String(severity)));
}

/** The terms required for an attribute to equal a value. */
export function attributeTerms(name: TermAttribute, value: string): readonly number[] {
  if (name === "subject") return termsOfValue(value, finishWith(ATTRIBUTES.subject, value));
  return name === "datacontenttype" && value === USUAL_MEDIA_TYPE ? [] : [nameTerm(name, value)];
}

/** The terms required for an extension to equal a value. Different notations of one number are equal. */
export function extensionTerms(name: string, value: string): readonly number[] {
  if (WORDS_ONLY.has(name)) return wordTerms(value);
  const number = numberOf(value);
  const term = finishWith(extendUnit(extend(EXTENSION, name), 0), number ?? value);
  return number === undefined ? termsOfValue(value, term) : [term];
}

/** The terms required for an extension to equal a number in any notation; none if it is indexed only by its words. */
export function extensionNumberTerms(name: string, decimal: string): readonly number[] {
  return WORDS_ONLY.has(name) ? [] : extensionTerms(name, decimal);
}

/**
 * The terms for a payload number at `path` between `from` and `to`, which are inclusive and may be infinite. A match
 * has at least one of them. Empty if the path is too long to be indexed.
 */
export function numberTerms(path: readonly TermSegment[], from: number, to: number): readonly number[] {
  if (path.length > MAX_PATH) return [];
  const [state, first] = [path.reduce(step, DATA), magnitudeOf(from)];
  return Array.from({ length: magnitudeOf(to) - first + 1 }, (_, more) => magnitudeTerm(state, first + more));
}

/** The terms required for the payload to have a value at a path. */
export function dataTerms(path: readonly TermSegment[], value: JsonScalar): readonly number[] {
  if (typeof value === "string" && (value.length > MAX_VALUE_LENGTH || path.length > MAX_PATH))
    return wordTerms(value);
  if (path.length > MAX_PATH) return [];
  const term = valueTerm(path.reduce(step, DATA), value);
  return typeof value === "string" ? termsOfValue(value, term) : [term];
}

/** A single-word text has only that word's term. Any other text also has its own, more selective term. */
function termsOfValue(text: string, own: number): readonly number[] {
  const terms: number[] = [];
  return addWords(text, (term) => terms.push(term)) ? terms : [own];
}

type AddTerm = (term: number) => void;

/** Adds the terms of a text's words. Returns whether the text is a single word that has a term. */
function addWords(text: string, add: AddTerm): boolean {
  let words = 0;
  let terms = 0;
  forEachWord(text, (lower, from, to) => {
    words += 1;
    if (to - from === 1) return;
    terms += 1;
    add(finishWith(WORD, lower, from, to));
  });
  return words === 1 && terms === 1;
}

/**
 * The term of a value that names a category rather than an instance. It keeps all bits even if the value has digits.
 */
function nameTerm(name: TermAttribute, value: string): number {
  return finish(extend(ATTRIBUTES[name], value));
}

const NUMBER = /^-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?$/;

/** A number's canonical notation, at double precision. Equal numbers round to equal doubles. */
function numberOf(value: string): string | undefined {
  return NUMBER.test(value) ? String(Number(value)) : undefined;
}

/** The code units that mark the parts of a payload's term. */
const [MEMBER, ELEMENT, STRING, NUMERIC, TRUE, FALSE, NULL, MAGNITUDE, UNLISTED] = [
  0, 1, 2, 3, 4, 5, 6, 7, 8,
] as const;

function step(state: number, segment: TermSegment): number {
  return segment === ANY_ELEMENT ? extendUnit(state, ELEMENT) : extend(extendUnit(state, MEMBER), segment);
}

function valueTerm(path: number, value: JsonScalar): number {
  if (typeof value === "string") return finishWith(extendUnit(path, STRING), value);
  if (typeof value === "number") return finishWith(extendUnit(path, NUMERIC), String(value));
  return finish(extendUnit(path, value === null ? NULL : value ? TRUE : FALSE));
}

/**
 * A number's binary order of magnitude: -1 if negative, 0 below 1, one more for each power of two, and 33 from 2^32 up.
 * It never decreases as the number grows, even with rounding.
 */
function magnitudeOf(value: number): number {
  if (value < 0) return -1;
  return value < 2 ** 32 ? 32 - Math.clz32(value) : 33;
}

function magnitudeTerm(path: number, magnitude: number): number {
  return finish(extend(extendUnit(path, MAGNITUDE), String(magnitude)));
}

/**
 * Returns an event's distinct terms: at most {@link MAX_TERMS}, plus {@link INCOMPLETE_TERM} if some are missing. Never
 * throws, and takes linear time. The terms cover:
 * - its id, type, source, subject, schema, media type, severity, tags and extensions;
 * - the words of its id, type, source, subject and extensions;
 * - for JSON or a form, the value at each path, the magnitude of each number, each integer, and the words of strings
 *   (not of names);
 * - for text, its words.
 *
 * @param payload The event's `readPayload`, if available. It saves parsing and does not change the result.
 */
export function termsOf(event: CloudEvent, payload?: Payload): readonly number[] {
  const { type, source, subject, dataschema, datacontenttype, extensions } = event;
  const terms = new Set<number>([idTerm(event.id), nameTerm("type", type), nameTerm("source", source)]);
  const add: AddTerm = (term) => terms.add(term);
  addWords(event.id, add);
  addWords(type, add);
  addWords(source, add);
  const severity = severityOf(event);
  if (severity !== undefined) terms.add(severityTerm(severity));
  if (subject !== undefined) {
    attributeTerms("subject", subject).forEach(add);
    addWords(subject, add);
  }
  if (dataschema !== undefined) terms.add(nameTerm("dataschema", dataschema));
  if (datacontenttype !== undefined) attributeTerms("datacontenttype", datacontenttype).forEach(add);
  for (const tag of tagsOf(event)) terms.add(tagTerm(tag));
  for (const [name, value] of extensions) {
    extensionTerms(name, value).forEach(add);
    addWords(value, add);
  }
  const isComplete = addData(terms, event, payload);
  const all = [...terms];
  return isComplete && all.length <= MAX_TERMS ? all : [...all.slice(0, MAX_TERMS), INCOMPLETE_TERM];
}

/** Adds the payload's terms. Returns false if the payload is too large to index. */
function addData(terms: Set<number>, event: CloudEvent, known: Payload | undefined): boolean {
  if (event.data === undefined) return true;
  if (event.data.bytes.byteLength > MAX_TERMS_BYTES) return declaredKind(event) === undefined;
  const payload = known ?? readPayload(event)!;
  if ("root" in payload) addJson(terms, payload.root);
  else if (payload.kind === "text") addWords(payload.searchable, (term) => terms.add(term));
  // A single word needs only its term, so it finds even a payload that PostgreSQL cannot read.
  else if (payload.reason === "nul") addWords(payload.text!, (term) => terms.add(term));
  else if (payload.reason === "limits") addJson(terms, JSON.parse(payload.text!));
  return true;
}

/** An object or array still to be visited, with the hash and length of its path. */
interface PendingContainer {
  readonly container: object;
  readonly path: number;
  readonly depth: number;
}

function addJson(terms: Set<number>, root: unknown): void {
  const pending: PendingContainer[] = [];
  const add: AddTerm = (term) => terms.add(term);
  function visit(value: unknown, path: number, depth: number): void {
    if (typeof value === "string") {
      const isSingleWord = addWords(value, add);
      if (!isSingleWord && depth <= MAX_PATH && value.length <= MAX_VALUE_LENGTH)
        terms.add(valueTerm(path, value));
    } else if (typeof value === "object" && value !== null)
      pending.push({ container: value, path, depth: depth + 1 });
    else if (typeof value === "number") {
      if (depth <= MAX_PATH) terms.add(valueTerm(path, value)).add(magnitudeTerm(path, magnitudeOf(value)));
      if (hasIntegerTerm(value)) terms.add(finishWith(INTEGER, String(value)));
    } else if (depth <= MAX_PATH) terms.add(valueTerm(path, value as JsonScalar));
  }
  visit(root, DATA, 0);
  for (let next = pending.pop(); next !== undefined && terms.size <= MAX_TERMS; next = pending.pop()) {
    const { container, path, depth } = next;
    if (Array.isArray(container)) {
      const inside = step(path, ANY_ELEMENT);
      for (const element of container) visit(element, inside, depth);
    } else {
      for (const name of Object.keys(container))
        visit((container as Record<string, unknown>)[name], step(path, name), depth);
    }
  }
}

/** The maximum number of paths in an outline. More would move the terms out of the event's row. */
const MAX_OUTLINE_PATHS = 128;

/** The first terms of a list that has an outline. No other list starts so, whatever collides, because its terms are distinct. */
export const OUTLINE_START: readonly number[] = [INCOMPLETE_TERM, INCOMPLETE_TERM];

/**
 * Like {@link termsOf}, but a payload that is too large to index gets an outline: terms for the paths nearest to its root,
 * and for the arrays and objects whose contents are not listed. It lets a search skip a payload that lacks a path.
 */
export function termsWithOutline(event: CloudEvent, payload: Payload | undefined): readonly number[] {
  const terms = termsOf(event, payload);
  if (payload === undefined || !("root" in payload) || event.data!.bytes.byteLength <= MAX_TERMS_BYTES)
    return terms;
  const outline = [...OUTLINE_START];
  const listed: (readonly [value: unknown, path: number])[] = [[payload.root, OUTLINE]];
  for (const [value, path] of listed) {
    outline.push(finish(path));
    if (Array.isArray(value)) outline.push(unlistedTerm(step(path, ANY_ELEMENT)));
    else if (typeof value === "object" && value !== null) {
      const names = Object.keys(value);
      if (listed.length + names.length > MAX_OUTLINE_PATHS) outline.push(unlistedTerm(path));
      else for (const name of names) listed.push([Reflect.get(value, name), step(path, name)]);
    }
  }
  return [...outline, ...terms];
}

/** The terms of which an outline has at least one if its payload has the path. */
export function outlineTerms(path: readonly TermSegment[]): readonly number[] {
  const states = [OUTLINE];
  for (const segment of path) states.push(step(states.at(-1)!, segment));
  return [finish(states.at(-1)!), ...states.map(unlistedTerm)];
}

function unlistedTerm(path: number): number {
  return finish(extendUnit(path, UNLISTED));
}
