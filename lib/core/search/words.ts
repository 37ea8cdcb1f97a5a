import { asciiSet, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { NOT_ASCII } from "../encoding/utf8.ts";

/** Words are truncated to this many UTF-16 code units. */
export const WORD_LENGTH = 64;

const WORD = asciiSet(LETTERS_AND_DIGITS);
const UUID_LENGTH = 36;
const UUID_FIRST_GROUP = 8;
const UUID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?![0-9a-z])/y;
const UUID_OR_WORD = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?![\p{L}\p{M}\p{N}])|[\p{L}\p{M}\p{N}]+/gu;

/**
 * Splits a text into the words that full-text search compares, in order and with duplicates, in linear time.
 *
 * A word is a maximal run of letters, marks and digits (Unicode L, M and N), truncated to {@link WORD_LENGTH}. A UUID
 * in its usual form is one word, hyphens included. Words are lower-cased by Unicode's default mapping, regardless of
 * locale, and ς becomes σ because the choice depends on the next character. There is no stemming, stop list or
 * normalization, and a run in a script without spaces is one word.
 */
export function wordsOf(text: string): string[] {
  const words: string[] = [];
  forEachWord(text, (lower, start, end) => words.push(lower.slice(start, end)));
  return words;
}

/** Visits the words of {@link wordsOf} without allocating them. Each is `lower.slice(start, end)`. */
export function forEachWord(text: string, visit: (lower: string, start: number, end: number) => void): void {
  const lower = text.toLowerCase();
  if (NOT_ASCII.test(lower)) {
    for (const word of lower.replaceAll("ς", "σ").match(UUID_OR_WORD) ?? [])
      visit(word, 0, Math.min(word.length, WORD_LENGTH));
    return;
  }
  // The same rule as UUID_OR_WORD, five times faster. Reading past the end of the text would deoptimise the loop.
  const { length } = lower;
  for (let at = 0; at < length; at += 1) {
    if (WORD[lower.charCodeAt(at)] === 0) continue;
    const start = at;
    while (at < length && WORD[lower.charCodeAt(at)] === 1) at += 1;
    if (at - start === UUID_FIRST_GROUP && isUuidAt(lower, start)) at = start + UUID_LENGTH;
    visit(lower, start, Math.min(at, start + WORD_LENGTH));
  }
}

function isUuidAt(lower: string, start: number): boolean {
  if (start + UUID_LENGTH > lower.length) return false;
  UUID.lastIndex = start;
  return UUID.test(lower);
}
