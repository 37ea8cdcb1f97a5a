/** The tokens of a filter, for highlighting. It matches any text. */
export const FILTER_SYNTAX =
  /(?<string>"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?)|(?<keyword>\b(?:AND|OR|NOT|IN)\b|\b(?:number|timestamp)(?=\())|(?<field>[a-z_][\w.[\]*-]*(?=\)?(?:\s*[=!<>:]|\s+(?:NOT\s+)?IN\b)))|(?<number>-?\d[\w.:+-]*)|[\w.*/-]+|[^]/g;

/** The hint in an empty filter box. */
export const PLACEHOLDER = 'Filter, such as type = "com.acme.*" severity >= WARN';
