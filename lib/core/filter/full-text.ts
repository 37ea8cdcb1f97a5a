import { integerTerms, wordTerms } from "../search/terms.ts";
import { wordsOf } from "../search/words.ts";
import { MAX_DIGITS } from "./decimal.ts";
import { foldCase } from "./fold-case.ts";

/** What an event must contain to match a full-text condition. */
export interface FullText {
  /** The terms of the words, except one-character words. The event must have all of them. */
  readonly terms: readonly number[];
  /** The text after {@link foldCase}. It must occur in the event's text, unless `isPlainWord` is true. */
  readonly folded: string;
  /**
   * True for a single word of two or more UTF-16 units without digits, where matching the term is enough. An event with
   * INCOMPLETE_TERM is still matched by `folded`.
   */
  readonly isPlainWord: boolean;
  /** Set if the text is an integer. A payload with a JSON number of that value then matches too, and has these terms. */
  readonly integer: { readonly decimal: string; readonly terms: readonly number[] } | undefined;
}

/** With a leading zero, as in "007", it is only text. */
const INTEGER = new RegExp(`^(?:0|-?[1-9][0-9]{0,${MAX_DIGITS - 1}})$`);

/** Analyses the text of a full-text condition. */
export function fullTextOf(text: string): FullText {
  const folded = foldCase(text);
  const words = wordsOf(text);
  const isPlainWord = words.length === 1 && words[0] === folded && folded.length > 1 && !/[0-9]/.test(folded);
  const integer = INTEGER.test(text) ? { decimal: text, terms: integerTerms(Number(text)) } : undefined;
  return { terms: wordTerms(text), folded, isPlainWord, integer };
}
