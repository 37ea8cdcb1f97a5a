// It needs no parser, so that clients can tell what Weir saves. `_subscriptions/lists.py` in the Python SDK does the same.

const STRING = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'`;
const FIELD = String.raw`[a-z_]+(?:\.(?:${STRING}|[^\s()"'.[]+)|\[[^\]]*\])*`;
const SUBJECT = String.raw`(?:number|timestamp)\(\s*${FIELD}\s*\)|${FIELD}`;
/** It also matches each string, so that no list is found inside one. */
const LIST = new RegExp(
  String.raw`(?<![\w.])(${SUBJECT})\s+(NOT\s+)?IN\s*\(((?:${STRING}|[^"')])*)\)|${STRING}`,
  "gs",
);
const VALUE = new RegExp(String.raw`${STRING}|[^\s,]+`, "gs");

/** Rewrites each `FIELD IN (a, b)` of a valid filter as `(FIELD = a OR FIELD = b)`, and leaves the rest as it is written. */
export function expandLists(text: string): string {
  return text.replaceAll(LIST, (match, subject?: string, not?: string, values?: string) => {
    if (subject === undefined) return match;
    const start = subject === "tags" ? "tags:" : `${subject} = `;
    const alternatives = Array.from(values!.matchAll(VALUE), ([value]) => start + value);
    return `${not === undefined ? "" : "NOT "}(${alternatives.join(" OR ")})`;
  });
}
