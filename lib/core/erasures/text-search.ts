import { NOT_ASCII } from "../encoding/utf8.ts";
import { decodeEscapes, readingsOf } from "./readings.ts";

/** Whether a text contains the wanted one. Undefined if it was not found, but has too many layers of escapes to be sure. */
export type TextSearch = (text: string) => boolean | undefined;

/** NFKC makes "ｌｏｕ" match "lou". But it also turns "lou™" into a longer word, so NFC is tried too. */
const FORMS = ["NFC", "NFKC"] as const;
type Form = (typeof FORMS)[number];

type BoundaryCheck = (text: string, start: number, end: number) => boolean;

/**
 * Creates a search for a text that is not empty, however it is spelled: in any letter case and Unicode form, and behind JSON
 * escapes and percent-encoding. It finds nothing inside a longer run of ASCII letters and digits, and no address inside a
 * longer one, unless `isAnywhere`. The search takes linear time.
 */
export function createTextSearch(
  wanted: string,
  { isAnywhere = false }: { readonly isAnywhere?: boolean } = {},
): TextSearch {
  const finders = FORMS.map((form) => {
    const folded = fold(wanted, form);
    // A name can be wrapped to the next line, and in a URL's query, a space is written as +.
    const prepare = (text: string): string => (folded.includes(" ") ? text.replaceAll(/[\s+]+/g, " ") : text);
    const needle = prepare(folded);
    const find = createFinder(needle, isAnywhere ? () => true : createBoundaryCheck(needle));
    return { folded, isIn: (text: string) => find(prepare(fold(text, form))) };
  });
  const forAscii = finders[0]!.folded === finders[1]!.folded ? finders.slice(1) : finders;
  return (text) => {
    for (const reading of readingsOf(text)) {
      if (reading === undefined) return undefined;
      if ((NOT_ASCII.test(reading) ? finders : forAscii).some(({ isIn }) => isIn(reading))) return true;
    }
    return false;
  };
}

/** Normalizing sorts each run of combining marks in quadratic time, so long runs are split, as in UAX #15 § 13. */
const LONG_RUN = /[\p{M}\uff9e\uff9f]{30}/gu;
const GRAPHEME_JOINER = "\u034f";

/** Unlike a filter's folding, which stored terms depend on, this also equates ß with ss, and the Turkish İ and ı with i. */
function fold(text: string, form: Form): string {
  if (!NOT_ASCII.test(text)) return text.toLowerCase();
  const decomposed = text
    .replace(LONG_RUN, `$&${GRAPHEME_JOINER}`)
    .normalize(form === "NFC" ? "NFD" : "NFKD");
  const lower = decomposed.toLowerCase().toUpperCase().toLowerCase();
  return lower.replaceAll("ς", "σ").replaceAll("i\u0307", "i").normalize("NFC");
}

/** `indexOf` skips to the first possible occurrence much faster. It gets only this many characters, to keep its time linear. */
const PREFIX_LENGTH = 16;

/** Uses the Knuth–Morris–Pratt algorithm, because calling `indexOf` again after each rejected occurrence is quadratic. */
function createFinder(wanted: string, standsAlone: BoundaryCheck): (text: string) => boolean {
  const fallbacks = new Uint32Array(wanted.length + 1);
  const extend = (matched: number, unit: number): number => {
    let length = matched;
    while (length > 0 && wanted.charCodeAt(length) !== unit) length = fallbacks[length]!;
    return wanted.charCodeAt(length) === unit ? length + 1 : 0;
  };
  for (let at = 1; at < wanted.length; at += 1)
    fallbacks[at + 1] = extend(fallbacks[at]!, wanted.charCodeAt(at));
  const prefix = wanted.slice(0, PREFIX_LENGTH);
  return (text) => {
    const firstStart = text.indexOf(prefix);
    if (firstStart < 0) return false;
    for (let end = firstStart + 1, matched = 0; end <= text.length; end += 1) {
      matched = extend(matched, text.charCodeAt(end - 1));
      if (matched === wanted.length && standsAlone(text, end - matched, end)) return true;
    }
    return false;
  };
}

const ADDRESS = /^[^\s@]*@[^\s@]+$/;
/** What makes an address part of a longer one. Punctuation alone does not: it may end a sentence, or be Markdown. */
const MORE_LOCAL_PART =
  /[\p{Script=Latin}\p{Script=Cyrillic}\p{Script=Greek}\d]\\?(?:[.'’]|&apos;|&#39;|\.?[_+-]+\.?)?$/u;
const MORE_DOMAIN = /^(?:-[a-z\d-]*)?\.[a-z\d]/;
/** How much is read before and after an occurrence. A label of a domain has up to 63 characters. */
const [BEFORE, AFTER] = [8, 66];

function createBoundaryCheck(wanted: string): BoundaryCheck {
  // Accented letters count at the ends of the wanted text, so that René does not match Renée.
  const startsWord = /^[\p{Script=Latin}\d]/u.test(wanted);
  const endsWord = /[\p{Script=Latin}\d]$/u.test(wanted);
  const isAddress = ADDRESS.test(wanted);
  return (text, start, end) => {
    if (startsWord && isLetterOrDigit(text[start - 1])) return false;
    if (endsWord && isLetterOrDigit(text[end])) return false;
    // The longer word or address may go on in an escape. One before the start ends in a letter or a digit anyway.
    const after = decodeEscapes(text.slice(end, end + AFTER)).toLowerCase();
    if (endsWord && isLetterOrDigit(after[0])) return false;
    if (!isAddress) return true;
    // As in Python's b'lou@example.com'.
    const isQuoted = text[start - 1] === "'" && after.startsWith("'");
    const hasMoreBefore =
      !wanted.startsWith("@") &&
      !isQuoted &&
      MORE_LOCAL_PART.test(text.slice(Math.max(0, start - BEFORE), start));
    return !hasMoreBefore && !MORE_DOMAIN.test(after);
  };
}

function isLetterOrDigit(character = ""): boolean {
  return (character >= "a" && character <= "z") || (character >= "0" && character <= "9");
}
