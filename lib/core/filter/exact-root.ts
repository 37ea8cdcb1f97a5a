import { numberEnd, stringEnd } from "../payload/json.ts";
import { type StructuredPayload } from "../payload/read.ts";
import { decimalOf } from "./decimal.ts";
import type { JsonNode } from "./examine.ts";

// Doubles keep decimals of up to 15 digits distinct and in order. The pattern is first run on the whole payload,
// strings included. It rarely matches, which avoids a second parse.
const MAY_BE_INEXACT = /\d[\d.]{15}|\d[eE][+-]?\d{3}/;

/** Returns a payload's values, with a Decimal for each number that a double might not represent exactly. */
export function exactRoot({ json, root }: StructuredPayload): JsonNode {
  if (!MAY_BE_INEXACT.test(json)) return root as JsonNode;
  // The SDK runs on Node.js 20, whose JSON.parse does not give a reviver the digits. So such a number is passed as a
  // string that starts with U+0000, which no string of a readable payload contains.
  let [marked, copied] = ["", 0];
  for (let at = 0; at < json.length; at += 1) {
    const character = json[at]!;
    if (character === '"') at = stringEnd(json, at);
    else if (character === "-" || (character >= "0" && character <= "9")) {
      const start = at;
      at = numberEnd(json, start);
      const number = json.slice(start, at + 1);
      if (!MAY_BE_INEXACT.test(number)) continue;
      marked += `${json.slice(copied, start)}"\\u0000${number}"`;
      copied = at + 1;
    }
  }
  if (copied === 0) return root as JsonNode;
  return JSON.parse(marked + json.slice(copied), (_, value: unknown) =>
    typeof value === "string" && value.startsWith("\0") ? decimalOf(value.slice(1)) : value,
  ) as JsonNode;
}
