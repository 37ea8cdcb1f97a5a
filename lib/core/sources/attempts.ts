import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";
import { numberEnd, stringEnd } from "../payload/json.ts";

/** What lies between a member's name and its value, if that value is a number without a sign. */
const BEFORE_NUMBER = /\s*:\s*(?=\d)/y;
/** The depth of the members of a JSON array's elements. */
const ELEMENT_DEPTH = 2;

/**
 * Returns the body that a request had in its first attempt, for a provider that sends a JSON array and counts the attempts
 * from 0 in a member of each element. For the counter "n", `[{"id": 7, "n": 3}]` becomes `[{"id": 7, "n": 0}]`. All other
 * bytes stay as they are, and so does a body that is no array.
 */
export function asFirstAttempt(body: Uint8Array, counter: string): Uint8Array {
  const text = decodeUtf8(body);
  if (text === undefined || !text.trimStart().startsWith("[")) return body;
  const quotedName = JSON.stringify(counter);
  let result = "";
  let copiedUpTo = 0;
  let depth = 0;
  for (let at = 0; at < text.length; at += 1) {
    const character = text[at]!;
    if (character === "[" || character === "{") depth += 1;
    else if (character === "]" || character === "}") depth -= 1;
    else if (character === '"') {
      const isCounter = depth === ELEMENT_DEPTH && text.startsWith(quotedName, at);
      at = stringEnd(text, at);
      if (!isCounter) continue;
      // A match moves `lastIndex` to the number's first digit.
      BEFORE_NUMBER.lastIndex = at + 1;
      const hasNumber = BEFORE_NUMBER.test(text);
      if (!hasNumber) continue;
      const numberStart = BEFORE_NUMBER.lastIndex;
      result += `${text.slice(copiedUpTo, numberStart)}0`;
      copiedUpTo = numberEnd(text, numberStart) + 1;
    }
  }
  return encodeUtf8(result + text.slice(copiedUpTo));
}
