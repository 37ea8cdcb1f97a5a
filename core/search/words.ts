import { asciiSet, isHexDigit, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";

/** Words are truncated to this many UTF-16 code units. */
export const WORD_LENGTH = 64;

const WORD = asciiSet(LETTERS_AND_DIGITS);
const HYPHEN = 0x2d;
const UUID_LENGTH = 36;
const UUID_HYPHENS = [8, 13, 18, 23];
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
  const lower = text.toLowerCase();
  const words: string[] = [];
  for (let at = 0; at < lower.length; at += 1) {
    const code = lower.charCodeAt(at);
    if (code > 127) return unicodeWordsOf(lower);
    if (WORD[code] === 0) continue;
    const start = at;
    if (lower.charCodeAt(at + 8) === HYPHEN && isUuidAt(lower, at)) at += UUID_LENGTH;
    else while (WORD[lower.charCodeAt(at)] === 1) at += 1;
    if (lower.charCodeAt(at) > 127) return unicodeWordsOf(lower);
    words.push(lower.slice(start, at - start > WORD_LENGTH ? start + WORD_LENGTH : at));
  }
  return words;
}

/** The general case of {@link wordsOf}, for lower-case text. It is five times slower on ASCII. */
function unicodeWordsOf(lower: string): string[] {
  return (lower.replaceAll("ς", "σ").match(UUID_OR_WORD) ?? []).map((word) => word.slice(0, WORD_LENGTH));
}

function isUuidAt(lower: string, start: number): boolean {
  for (const hyphen of UUID_HYPHENS) if (lower.charCodeAt(start + hyphen) !== HYPHEN) return false;
  for (let at = 0; at < UUID_LENGTH; at += 1)
    if (!isHexDigit(lower.charCodeAt(start + at)) && !UUID_HYPHENS.includes(at)) return false;
  return WORD[lower.charCodeAt(start + UUID_LENGTH)] !== 1;
}
