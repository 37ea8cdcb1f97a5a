// What it takes for PostgreSQL's jsonb to accept valid JSON.

/** The maximum nesting depth of readable JSON. */
export const MAX_JSON_DEPTH = 256;
/** The maximum length of a number in readable JSON, in characters. */
export const MAX_NUMBER_LENGTH = 1_000;
/** The maximum absolute exponent of a number in readable JSON. */
export const MAX_EXPONENT = 400;

const MAY_BE_UNSTORABLE = /\\u(?:0000|[dD][89a-fA-F])/;
/** An escaped backslash or a surrogate pair, which must be passed over whole, or else an escape to replace. */
const UNSTORABLE =
  /(\\\\|\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2})|\\u(?:0000|[dD][89a-fA-F][\da-fA-F]{2})/g;

/** Replaces the escapes of U+0000 and of unpaired surrogates with that of U+FFFD. Invalid JSON stays invalid. */
export function replaceUnstorable(json: string): string {
  if (!MAY_BE_UNSTORABLE.test(json)) return json;
  return json.replaceAll(UNSTORABLE, (_, kept: string | undefined) => kept ?? String.raw`\ufffd`);
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const MINUS = 0x2d;
const PLUS = 0x2b;
const POINT = 0x2e;

/** Whether valid JSON is within {@link MAX_JSON_DEPTH}, {@link MAX_NUMBER_LENGTH} and {@link MAX_EXPONENT}. */
export function isWithinLimits(json: string): boolean {
  let depth = 0;
  for (let at = 0; at < json.length; at += 1) {
    const unit = json.charCodeAt(at);
    if (unit === QUOTE) at = stringEnd(json, at);
    else if (unit === 0x7b || unit === 0x5b) {
      depth += 1;
      if (depth > MAX_JSON_DEPTH) return false;
    } else if (unit === 0x7d || unit === 0x5d) depth -= 1;
    else if (unit === MINUS || isDigit(unit)) {
      const last = numberEnd(json, at);
      if (!isAllowedNumber(json, at, last)) return false;
      at = last;
    }
  }
  return true;
}

/** The index of the quote that closes the string at `start`. */
export function stringEnd(json: string, start: number): number {
  let at = json.indexOf('"', start + 1);
  while (at !== -1 && isEscaped(json, at)) at = json.indexOf('"', at + 1);
  return at === -1 ? json.length : at;
}

/** Whether an odd number of backslashes comes before a character of a string. */
function isEscaped(json: string, at: number): boolean {
  let backslashes = 0;
  while (json.charCodeAt(at - backslashes - 1) === BACKSLASH) backslashes += 1;
  return backslashes % 2 === 1;
}

/** The index of the last character of the number at `start`. */
export function numberEnd(json: string, start: number): number {
  let at = start + 1;
  while (at < json.length && isInNumber(json.charCodeAt(at))) at += 1;
  return at - 1;
}

/** Whether the number from `first` to `last` is within {@link MAX_NUMBER_LENGTH} and {@link MAX_EXPONENT}. */
function isAllowedNumber(json: string, first: number, last: number): boolean {
  if (last - first + 1 > MAX_NUMBER_LENGTH) return false;
  for (let at = first; at < last; at += 1)
    if (isExponentMark(json.charCodeAt(at)))
      return Math.abs(Number(json.slice(at + 1, last + 1))) <= MAX_EXPONENT;
  return true;
}

function isInNumber(unit: number): boolean {
  return isDigit(unit) || unit === POINT || unit === MINUS || unit === PLUS || isExponentMark(unit);
}

/** Whether it is "e" or "E". */
function isExponentMark(unit: number): boolean {
  return (unit | 0x20) === 0x65;
}

function isDigit(unit: number): boolean {
  return unit >= 0x30 && unit <= 0x39;
}
