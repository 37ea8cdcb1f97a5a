import { hash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";

import { keywordsOf } from "../../../lib/json-schema/compare/document.ts";
import { COMPUTED_DEFAULT, HASH, OMITTED_HERE } from "../../../lib/json-schema/omitted-rules.ts";

/** A JSON Schema that is being written. */
export type Json = Record<string, unknown>;

/** Runs a library's own conversion to JSON Schema, with its own options. */
export type Convert = (libraryOptions: object) => Json;

/** The rule that stands for metadata such as `maximum`, which a converter writes over what the reader really checks. */
export const METADATA = "the rules behind metadata with keywords of JSON Schema";

/** What the conversion of one schema has left out. */
export interface Omissions {
  /** The rules' names, such as "a transform". */
  readonly rules: Set<string>;
  /** The patterns that must not be checked without their flags. */
  readonly flagged: RegExp[];
}

/**
 * Adds a definition to the hash of a value, so that a change to it is seen. A function counts by its source text. `open` gives
 * what matters of one of the library's own objects, and returns any other as it is.
 */
export function addToHash(json: Json, definition: unknown, open = (part: object): object => part): void {
  const hashes = new Map<unknown, string>();
  function hashOf(value: unknown): string {
    if (Object(value) !== value) return `${typeof value} ${String(value)}`;
    if (hashes.has(value)) return hashes.get(value)!;
    hashes.set(value, "cycle");
    const part = open(value as object);
    let content: unknown;
    if (typeof part === "function") content = String(part).replace(/\s+/g, " ");
    else if (part instanceof RegExp) content = String(part);
    else if (part instanceof Date) content = isFromThisRun(part) ? "now" : Number(part);
    else {
      const members = Object.entries(Symbol.iterator in part ? [...(part as Iterable<unknown>)] : part);
      content = members.map(([key, each]) => `${key} ${hashOf(each)}`).toSorted();
    }
    hashes.set(value, hash("sha256", JSON.stringify(content)).slice(0, 16));
    return hashes.get(value)!;
  }
  json[HASH] = hashOf([json[HASH], definition]);
}

/** A limit such as `new Date()` would otherwise have another hash on every run. */
function isFromThisRun(date: Date): boolean {
  return Number(date) >= Math.floor(performance.timeOrigin) && Number(date) <= Date.now();
}

/** Whether metadata has more than annotations. */
export function hasKeywords(metadata: unknown): boolean {
  return keywordsOf({ ...(metadata as object) }).length > 0;
}

/** Lists a part and all that `next` leads to, each once. */
export function reachableFrom<T>(start: T, next: (part: T) => readonly (T | undefined)[]): readonly T[] {
  const parts = new Set([start]);
  // The set grows during the loop.
  for (const part of parts) for (const each of next(part)) if (each !== undefined) parts.add(each);
  return [...parts];
}

/** Whether JSON carries a value as it is, unlike Infinity or a date. */
export function isJson(value: unknown): boolean {
  return value === undefined || isDeepStrictEqual(value, JSON.parse(jsonOf(value) ?? "null"));
}

/** Names a pattern as omitted if it can reject more without its flags, and returns whether it can. */
export function omitIfFlagged({ rules, flagged }: Omissions, pattern: unknown): boolean {
  if (!hasFlags(pattern)) return false;
  flagged.push(pattern);
  rules.add(`the pattern ${String(pattern)}`);
  return true;
}

/** Whether a value is a regular expression that can reject more without its flags. */
export function hasFlags(value: unknown): value is RegExp {
  return value instanceof RegExp && /[imsv]/.test(value.flags);
}

/** Takes a default out of a value's schema, unless it is a constant that the schema has. Returns whether it did. A constant that JSON alters is hashed. */
export function omitIfComputed(json: Json, fallback: unknown): boolean {
  if (typeof fallback !== "function" || ("default" in json && !varies(fallback as () => unknown))) {
    const value: unknown = typeof fallback === "function" ? fallback() : fallback;
    if (!isJson(value)) addToHash(json, value);
    return false;
  }
  delete json["default"];
  json[OMITTED_HERE] = [COMPUTED_DEFAULT];
  return true;
}

/** The JSON text of a value, with each bigint as a string. */
export function jsonOf(value: unknown): string | undefined {
  return JSON.stringify(value, (_, each: unknown) => (typeof each === "bigint" ? String(each) : each));
}

/** Whether a default differs from call to call. It is read twice, the second time with the clock at 1970. */
export function varies(read: () => unknown): boolean {
  const RealDate = Date;
  try {
    const first = jsonOf(read());
    if (first === undefined) return false;
    // `.default(Date.now)` keeps the real clock, so that must advance too.
    if (/^\d{13}$/.test(first)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);
    globalThis.Date = new Proxy(RealDate, {
      construct: (_, args) => Reflect.construct(RealDate, args.length > 0 ? args : [0]),
      get: (_, key) => (key === "now" ? () => 0 : Reflect.get(RealDate, key)),
    });
    return jsonOf(read()) !== first;
  } catch {
    // It needs the invalid value that it replaces.
    return true;
  } finally {
    globalThis.Date = RealDate;
  }
}
