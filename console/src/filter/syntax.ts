const TOKENS =
  /(?<string>"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?)|(?<keyword>\b(?:AND|OR|NOT)\b)|(?<field>[a-z_][\w.[\]*-]*(?=\s*[=!<>:]))|(?<number>-?\d[\w.:+-]*)|[\w.*/-]+|[^]/g;

/** The hint in an empty filter box. */
export const PLACEHOLDER = 'Filter, such as type = "com.acme.*" severity >= WARN';

/** A piece of a filter, with the CSS class that colours it, if any. */
interface Token {
  readonly from: number;
  readonly text: string;
  readonly className: string | undefined;
}

/** Splits a filter into tokens for highlighting. It accepts any text. */
export function tokenize(filter: string): Token[] {
  return [...filter.matchAll(TOKENS)].map(({ 0: text, index, groups = {} }) => {
    const kind = Object.keys(groups).find((name) => groups[name] !== undefined);
    return { from: index, text, className: kind && `syntax-${kind}` };
  });
}
