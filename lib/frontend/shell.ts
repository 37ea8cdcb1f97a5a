import { shellQuote } from "#core/shell.ts";

export { shellQuote };

/** Like {@link shellQuote}, but leaves a plain word as it is. */
export function shellWord(text: string): string {
  return /^[\w/-]+$/.test(text) ? text : shellQuote(text);
}
