import { readJsonString } from "../encoding/json.ts";
import { type CloudEvent } from "../event.ts";
import { numberEnd, stringEnd } from "./json.ts";
import { declaredKind, readPayload } from "./read.ts";

const PLAIN_JSON = /^application\/json(?:\s*;\s*charset=("?)utf-?8\1)?$/i;
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:[eE](.+))?$/;
const SEPARATORS = " \t\r\n,:";
const LITERALS: Readonly<Record<string, string>> = { t: "true", f: "false", n: "null" };

/** Returns one spelling for the media types that mean plain JSON in UTF-8, as a missing one does. Others stay as they are. */
export function canonicalMediaType(mediaType: string | undefined): string {
  return mediaType === undefined || PLAIN_JSON.test(mediaType) ? "application/json" : mediaType;
}

/**
 * Returns a text that two JSON payloads share only if their values are equal. Spacing, escapes, the order of members and the
 * spelling of numbers do not count, and no number is rounded. Parsers disagree about members with one name, so all of them
 * count, in their order. Undefined unless `readPayload` reads the payload as JSON, which limits its depth and its numbers.
 */
export function canonicalJson(event: Pick<CloudEvent, "data" | "datacontenttype">): string | undefined {
  const payload = declaredKind(event) === "json" ? readPayload(event) : undefined;
  if (payload?.kind !== "json") return undefined;
  const { text } = payload;
  let at = 0;

  /** Returns the next name or value, or "" at the end of an array or object. */
  function next(): string {
    while (SEPARATORS.includes(text[at]!)) at += 1;
    const start = at++;
    const first = text[start]!;
    if (first === "]" || first === "}") return "";
    if (first === "[") return readArray();
    if (first === "{") return readObject();
    if (first === '"') {
      at = stringEnd(text, start) + 1;
      return JSON.stringify(readJsonString(text, start, at));
    }
    const literal = LITERALS[first];
    at = literal === undefined ? numberEnd(text, start) + 1 : start + literal.length;
    return literal ?? canonicalNumber(text.slice(start, at));
  }

  // These concatenate, because `join` would copy a nested value once for each level.
  function readArray(): string {
    let items = "";
    for (let item = next(); item !== ""; item = next()) items += `${item},`;
    return `[${items}]`;
  }

  function readObject(): string {
    const members: (readonly [name: string, value: string])[] = [];
    for (let name = next(); name !== ""; name = next()) members.push([name, next()]);
    members.sort(([a], [b]) => (a < b ? -1 : Number(a > b)));
    return `{${members.reduce((all, [name, value]) => `${all}${name}:${value},`, "")}}`;
  }

  return next();
}

function canonicalNumber(text: string): string {
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = NUMBER.exec(text)!;
  const digits = whole + fraction;
  const start = digits.search(/[1-9]/);
  if (start < 0) return "0";
  let end = digits.length;
  while (digits[end - 1] === "0") end -= 1;
  return `${sign}${digits.slice(start, end)}e${Number(exponent) + whole.length - end}`;
}
