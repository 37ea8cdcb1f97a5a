import { decodeJsonEscapes } from "../encoding/json-escapes.ts";
import { decodeUtf8, decodeUtf8Lossy } from "../encoding/utf8.ts";
import { type CloudEvent } from "../event.ts";
import { declaredJsonText, readPayload } from "../payload/read.ts";
import { type TextSearch } from "./text-search.ts";

/** Whether any of the verdicts is true; undefined if that depends on one that is undefined. */
function some(verdicts: readonly (boolean | undefined)[]): boolean | undefined {
  return verdicts.includes(true) || (verdicts.includes(undefined) ? undefined : false);
}

/** Whether an event's subject, extensions or payload contain a text. Undefined if only a payload that cannot be read may. */
export function eventContains(search: TextSearch, event: CloudEvent): boolean | undefined {
  const attributes = [event.subject ?? "", ...event.extensions.values()];
  return some([...attributes.map(search), payloadContains(search, event)]);
}

function payloadContains(search: TextSearch, event: CloudEvent): boolean | undefined {
  if (event.data === undefined || event.data.bytes.length === 0) return false;
  const json = declaredJsonText(event);
  // Without these characters, valid and invalid JSON are searched alike, so it need not be parsed.
  if (json !== undefined && !json.includes("\\") && !json.includes("\0")) return search(json);
  const payload = readPayload(event)!;
  // Not its values, because those lack the earlier of two members with one name.
  if (payload.kind === "json") return search(decodeJsonEscapes(payload.text));
  // Only its fields are decoded in the declared charset.
  if (payload.kind === "form") return some([search(payload.text), search(decodeJsonEscapes(payload.json))]);
  if (payload.text !== undefined && !payload.text.includes("\0")) return search(payload.text);
  // Binary formats often have their strings in UTF-8, but it may as well be compressed.
  return search(payload.text ?? decodeUtf8Lossy(event.data.bytes)) || undefined;
}

/** Like {@link eventContains}, for the key, the value and the headers' values of a record that is no valid event. */
export function recordContains(search: TextSearch, parts: readonly Uint8Array[]): boolean | undefined {
  return some(
    parts.map((bytes) => {
      const text = decodeUtf8(bytes);
      const isReadable = text !== undefined && !text.includes("\0") && !text.includes('"data_base64"');
      return isReadable ? search(text) : search(text ?? decodeUtf8Lossy(bytes)) || undefined;
    }),
  );
}
