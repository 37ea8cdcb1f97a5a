import { decodeJsonEscapes } from "../encoding/json-escapes.ts";
import { percentDecodeBytes } from "../encoding/percent.ts";
import { decodeUtf8Lossy } from "../encoding/utf8.ts";

// Text can be escaped several times, such as a URL in JSON in a JSON string. Nothing says how often, and decoding once too
// often destroys text: CORP\nancy would lose its n. So a search looks at every reading. No decoder checks any syntax, so
// that text which is cut off or invalid is read too.

/** Enough for five layers of JSON escapes around four of percent-encoding. */
const MAX_READINGS = 32;

const MORE = "(?:%[89ab][\\da-f])";
/** One character in UTF-8, or else one byte, which is taken for Latin-1. */
const PERCENT_ESCAPE = new RegExp(
  `%[cd][\\da-f]${MORE}|%e[\\da-f]${MORE}{2}|%f[0-4]${MORE}{3}|%[\\da-f]{2}`,
  "gi",
);

function decodePercent(text: string): string {
  return text.replace(PERCENT_ESCAPE, (escape) =>
    escape.length > 3
      ? decodeUtf8Lossy(percentDecodeBytes(escape))
      : String.fromCharCode(parseInt(escape.slice(1), 16)),
  );
}

const URL_PART = /[\w%+.~*-]+/g;

/** An encoder that escapes the @ of an address also escapes its +, so one that it wrote stands for a space. */
function decodePlus(text: string): string {
  if (!text.includes("%40") || !text.includes("+")) return text;
  return text.replace(URL_PART, (part) => (part.includes("%40") ? part.replaceAll("+", " ") : part));
}

// oxlint-disable-next-line no-control-regex -- it is the escape character that is meant
const COLOUR_CODE = /\u001b\[[\d;]*m/g;

/** In a coloured log, the code before a word ends in a letter. */
function dropColours(text: string): string {
  return text.replace(COLOUR_CODE, " ");
}

/** Every decoder above changes only a text that has one of these characters. */
// oxlint-disable-next-line no-control-regex -- it is the escape character that is meant
const ESCAPE_START = /[\\%\u001b]/;

/**
 * Yields a text, and then each other text that decoding its escapes can give, with the least decoded first. If there are too
 * many, the last value is undefined. None is longer than the text.
 */
export function* readingsOf(text: string): Generator<string | undefined> {
  yield text;
  if (!ESCAPE_START.test(text)) return;
  const readings = [text];
  for (const reading of readings) {
    for (const decode of [decodeJsonEscapes, decodePercent, decodePlus, dropColours]) {
      const decoded = decode(reading);
      if (readings.includes(decoded)) continue;
      if (readings.length === MAX_READINGS) return yield undefined;
      readings.push(decoded);
      yield decoded;
    }
  }
}

const USUAL_LAYERS = 3;

/** Decodes the first few layers of escapes, of whichever kind. */
export function decodeEscapes(text: string): string {
  let decoded = text;
  for (let layer = 0; layer < USUAL_LAYERS && /[\\%]/.test(decoded); layer += 1)
    decoded = decodePercent(decodeJsonEscapes(decoded));
  return decoded;
}
