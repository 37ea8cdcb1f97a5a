import { INVISIBLE, invisibleError, rejectFence } from "./pasted.ts";

/** Like JSON.parse, but JSON.stringify writes each number again with all its digits. */
export function parseExact(text: string): unknown {
  return JSON.parse(text, (_, value: unknown, { source }) =>
    typeof value === "number" && String(value) !== source ? JSON.rawJSON(source!) : value,
  );
}

/** Like {@link parseExact}, for a file. Its error names a Markdown fence or an invisible character, if that is the cause. */
export function parseJson(text: string): unknown {
  try {
    return parseExact(text);
  } catch (error) {
    rejectFence(text);
    const withoutStrings = text.replaceAll(/"[^"\\\n]*(\\.[^"\\\n]*)*"/g, (string) =>
      " ".repeat(string.length),
    );
    const offset = withoutStrings.search(INVISIBLE);
    throw offset < 0 ? error : invisibleError(text, offset);
  }
}

/** Whether a parsed JSON value is an object. */
export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !JSON.isRawJSON(value);
}
