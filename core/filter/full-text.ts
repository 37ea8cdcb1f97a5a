import { wordTerms } from "../search/terms.ts";
import { wordsOf } from "../search/words.ts";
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
}

/** Analyses the text of a full-text condition. */
export function fullTextOf(text: string): FullText {
  const folded = foldCase(text);
  const words = wordsOf(text);
  const isPlainWord = words.length === 1 && words[0] === folded && folded.length > 1 && !/[0-9]/.test(folded);
  return { terms: wordTerms(text), folded, isPlainWord };
}
