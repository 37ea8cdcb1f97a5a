/**
 * Returns text as a quoted value for a filter, in which it matches only itself. Use it for every value that you did not write
 * yourself. Throws a TypeError for anything but a string.
 *
 * @example
 * ```ts
 * const filter = `ext.user = ${quoteFilterValue(user.id)}`;
 * ```
 */
export function quoteFilterValue(text: string): string {
  if (typeof text !== "string") throw new TypeError(`A filter value must be a string, not ${typeof text}`);
  return quoted([text]);
}

/** Prints a quoted value. `runs` are the literal parts between wildcards. */
export function quoted(runs: readonly string[]): string {
  return `"${runs.map(escaped).join("*")}"`;
}

function escaped(run: string): string {
  return run.replaceAll(/[\\"*\p{Cc}]/gu, (character) => {
    if (character === "\n") return "\\n";
    if (character === "\r") return "\\r";
    if (character === "\t") return "\\t";
    if (!/\p{Cc}/u.test(character)) return `\\${character}`;
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
