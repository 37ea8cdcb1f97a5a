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
      at = numberEnd(json, at);
      if (at < 0) return false;
    }
  }
  return true;
}

/** The index of the quote that closes the string at `start`. */
export function stringEnd(json: string, start: number): number {
  let at = start + 1;
  for (; at < json.length; at += 1) {
    const unit = json.charCodeAt(at);
    if (unit === QUOTE) break;
    if (unit === BACKSLASH) at += 1;
  }
  return at;
}

/** The index of the last character of the number at `start`; -1 if it is not allowed. */
export function numberEnd(json: string, start: number): number {
  let exponent = -1;
  let at = start + 1;
  for (; at < json.length; at += 1) {
    const unit = json.charCodeAt(at);
    if (isDigit(unit)) {
      if (exponent >= 0) exponent = exponent * 10 + unit - 0x30;
    } else if ((unit | 0x20) === 0x65) exponent = 0;
    else if (unit !== 0x2e && unit !== MINUS && unit !== 0x2b) break;
  }
  return exponent > MAX_EXPONENT || at - start > MAX_NUMBER_LENGTH ? -1 : at - 1;
}

function isDigit(unit: number): boolean {
  return unit >= 0x30 && unit <= 0x39;
}
