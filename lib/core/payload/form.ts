import { percentDecodeBytes } from "../encoding/percent.ts";
import { decodeUtf8Lossy } from "../encoding/utf8.ts";
import { decodeText } from "./charset.ts";

/**
 * Converts application/x-www-form-urlencoded text to a JSON object. A field is a string, or an array of strings if its name
 * is repeated. It reads the text as URLSearchParams does, except that escapes may be in `charset` and U+0000 becomes U+FFFD.
 */
export function formToJson(text: string, charset: string | undefined): string {
  const fields = new Map<string, string[]>();
  for (const field of text.split("&")) {
    if (field === "") continue;
    const equals = field.includes("=") ? field.indexOf("=") : field.length;
    const name = decodePart(field.slice(0, equals), charset);
    const values = fields.get(name) ?? [];
    values.push(decodePart(field.slice(equals + 1), charset));
    fields.set(name, values);
  }
  const members = Array.from(
    fields,
    ([name, values]) => `${JSON.stringify(name)}:${JSON.stringify(values.length === 1 ? values[0] : values)}`,
  );
  return `{${members.join(",")}}`;
}

/** In Shift_JIS and GBK, an escaped byte and the ASCII after it can be one character. */
const ESCAPED = /%[ -~]+/g;

function decodePart(part: string, charset: string | undefined): string {
  const decoded = part.replaceAll("+", " ").replaceAll(ESCAPED, (escaped) => {
    const bytes = percentDecodeBytes(escaped);
    return decodeText(bytes, charset)?.text ?? decodeUtf8Lossy(bytes);
  });
  return decoded.replaceAll("\0", "\ufffd");
}
