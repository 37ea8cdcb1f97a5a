import { jsonStringEnd, readJsonString } from "#core/encoding/json.ts";

// JSON.parse keeps the last of two members with the same key and silently drops the first.

/**
 * Finds a key that occurs twice in one object, at any depth and however it is escaped. Takes linear time. The result
 * for invalid JSON is unspecified.
 */
export function findDuplicateKey(json: Uint8Array): string | undefined {
  return mayHaveDuplicate(json) ? compareKeys(new TextDecoder().decode(json)) : undefined;
}

const QUOTE = 0x22;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const OPEN = 0x7b;
const CLOSE = 0x7d;

/** Longer keys, and objects with more members, are left to compareKeys. */
const LONG_BYTES = 64;
const MANY_MEMBERS = 32;
/** The hash of a key that is long or contains an escape. */
const UNKNOWN = 0;

/** A quick check by hashes. It rules out duplicates in nearly every message, faster than JSON.parse runs. */
function mayHaveDuplicate(json: Uint8Array): boolean {
  /** The key hashes of all open objects. Those of the innermost start at `first`. */
  const hashes: number[] = [];
  const outer: number[] = [];
  let first = 0;
  /** The hash of the latest string. */
  let hash = UNKNOWN;
  for (let at = 0; at < json.length; at += 1) {
    const byte = json[at];
    if (byte === QUOTE) {
      const near = at + LONG_BYTES;
      let inner = 0;
      hash = 1;
      for (at += 1; at < near; at += 1) {
        inner = json[at]!;
        if (inner === QUOTE || inner === BACKSLASH) break;
        hash = (Math.imul(hash, 31) + inner) | 0;
      }
      if (inner === QUOTE) continue;
      hash = UNKNOWN;
      at = closingQuote(json, at);
    } else if (byte === COLON) {
      if (hash === UNKNOWN || hashes.length - first === MANY_MEMBERS) return true;
      for (let other = first; other < hashes.length; other += 1) if (hashes[other] === hash) return true;
      hashes.push(hash);
    } else if (byte === OPEN) {
      outer.push(first);
      first = hashes.length;
    } else if (byte === CLOSE) {
      hashes.length = first;
      first = outer.pop() ?? 0;
    }
  }
  return false;
}

/** The index of the quote that closes the string containing `from`. */
function closingQuote(json: Uint8Array, from: number): number {
  let near = from + LONG_BYTES;
  for (let at = from; at < json.length; at += 1) {
    const byte = json[at];
    if (byte === QUOTE) return at;
    if (byte === BACKSLASH) {
      at += 1;
      near = at + LONG_BYTES;
    } else if (at > near) {
      // If escapes are rare, indexOf is about ten times faster than checking each byte.
      const quote = json.indexOf(QUOTE, at);
      if (quote < 0) break;
      let escapes = quote;
      while (json[escapes - 1] === BACKSLASH) escapes -= 1;
      if ((quote - escapes) % 2 === 0) return quote;
      at = quote;
      near = at + LONG_BYTES;
    }
  }
  return json.length;
}

function compareKeys(text: string): string | undefined {
  const objects: Set<string>[] = [];
  let start = 0;
  let end = -1;
  for (let at = 0; at < text.length; at += 1) {
    switch (text.charCodeAt(at)) {
      case QUOTE:
        start = at;
        end = jsonStringEnd(text, at);
        if (end < 0) return undefined;
        at = end - 1;
        break;
      case OPEN:
        objects.push(new Set());
        break;
      case CLOSE:
        objects.pop();
        break;
      case COLON: {
        // A colon without a key: invalid JSON.
        if (end < 0) return undefined;
        const name = readJsonString(text, start, end);
        const names = objects.at(-1);
        if (names?.has(name)) return name;
        names?.add(name);
        end = -1;
      }
    }
  }
  return undefined;
}
