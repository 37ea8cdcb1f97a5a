/** The JSON functions of Node.js that keep a number as it was written. */
const EXACT_JSON = JSON as typeof JSON & {
  rawJSON(text: string): unknown;
  isRawJSON(value: unknown): boolean;
};

/** Like JSON.parse, but JSON.stringify writes each number again with all its digits. */
export function parseExact(text: string): unknown {
  return JSON.parse(text, (_, value: unknown, context?: { readonly source: string }) =>
    typeof value === "number" && String(value) !== context!.source
      ? EXACT_JSON.rawJSON(context!.source)
      : value,
  );
}

/** Whether a value is a number that `parseExact` keeps as it was written. */
export function isExactNumber(value: unknown): boolean {
  return EXACT_JSON.isRawJSON(value);
}

/** Whether a parsed JSON value is an object. */
export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !isExactNumber(value);
}
