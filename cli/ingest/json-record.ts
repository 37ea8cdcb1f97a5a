import { isUtf8 } from "node:buffer";

import { parseCloudEvent, type ParsedEvent } from "../../sdk/index.ts";
import { ENCODING_ADVICE, invalid, invalidField } from "./record.ts";
import { toRfc3339 } from "./time.ts";

export const BYTE_ORDER_MARK: Buffer = Buffer.from("\ufeff");

/** How much of a malformed record is searched for the cause. */
const DIAGNOSED_CHARACTERS = 65_536;
const STRING_OR_REST = /"[^"\\]*(?:\\.[^"\\]*)*"?/g;
const STRING_OR_BRACKET = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]]/g;
const STRING_VALUE = /^(\s*:\s*)"([^"\\]{1,64})"/;

/** Common mistakes, as they appear outside strings. The first match names the cause. */
const MISTAKES: readonly (readonly [pattern: RegExp, advice: string])[] = [
  [/^```/, "The line is a Markdown code fence. Remove it."],
  [/^(?:#|\/[/*]|\{[^']*\/[/*])/, "JSON cannot contain comments. Remove them."],
  [/^[^{[,;\t|]+[,;\t|]/, "The record is not a JSON object. If the input is CSV, add --format csv."],
  [/^\{\s*'/, "JSON needs double quotes. In Python, write the event with json.dumps."],
  [/\b(?:NaN|Infinity)\b/, "JSON has no NaN or Infinity. Write null or a string instead."],
  [/,\s*[}\]]/, "JSON allows no comma before a closing bracket. Remove it."],
];

/**
 * Parses one JSON CloudEvent. Its time may have any form that a CSV time may. If the record is not JSON, names the
 * likely cause, or the flag to use for another encoding or format.
 */
export function parseJsonRecord(raw: Buffer, zone: string | undefined): ParsedEvent {
  const json = raw.subarray(0, 3).equals(BYTE_ORDER_MARK) ? raw.subarray(3) : raw;
  const parsed = parseCloudEvent(json);
  if (parsed.event !== undefined) return parsed;
  if (!isUtf8(json)) return invalid(`The record is not UTF-8. ${ENCODING_ADVICE}`);
  if (parsed.violations.some(({ field }) => field === "time"))
    return parseWithLenientTime(json.toString(), zone) ?? parsed;
  if (parsed.violations[0]?.reason !== "MALFORMED") return parsed;
  const advice = diagnoseJson(json.toString());
  return advice === undefined ? parsed : invalid(advice);
}

/** Names the cause if malformed JSON has a common mistake. */
export function diagnoseJson(text: string): string | undefined {
  const syntax = text.slice(0, DIAGNOSED_CHARACTERS).replace(STRING_OR_REST, "0").trim();
  return MISTAKES.find(([pattern]) => pattern.test(syntax))?.[1];
}

/** Rewrites the event's own time in valid JSON, and leaves every byte of its data alone. */
function parseWithLenientTime(json: string, zone: string | undefined): ParsedEvent | undefined {
  let depth = 0;
  for (const { 0: token, index } of json.matchAll(STRING_OR_BRACKET)) {
    if (!token.startsWith('"')) depth += "{[".includes(token) ? 1 : -1;
    const end = index + token.length;
    const value = depth === 1 && token === '"time"' ? STRING_VALUE.exec(json.slice(end)) : null;
    if (value === null) continue;
    const result = toRfc3339(value[2]!, zone);
    if ("error" in result) return invalidField("time", result.error);
    return parseCloudEvent(
      `${json.slice(0, end)}${value[1]}"${result.time}"${json.slice(end + value[0].length)}`,
    );
  }
  return undefined;
}
