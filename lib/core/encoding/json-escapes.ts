const JSON_ESCAPE = /\\(?:u[\da-fA-F]{4}|["\\/bfnrt])/g;
const CONTROLS: Readonly<Record<string, string>> = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };

/** Decodes one layer of JSON escapes, and leaves any other backslash. */
export function decodeJsonEscapes(text: string): string {
  return text.replace(JSON_ESCAPE, (escape) =>
    escape.length > 2
      ? String.fromCharCode(parseInt(escape.slice(2), 16))
      : (CONTROLS[escape[1]!] ?? escape[1]!),
  );
}
