import { type Decoded, MAX_ATTRIBUTES } from "./attributes.ts";
import { reject, tooManyEvents } from "../violations.ts";
import { readJsonObjects } from "../encoding/json.ts";
import { type Result } from "../reason.ts";
import { decodeMembers, jsonDocument } from "./structured-json.ts";

/**
 * Decodes a JSON batch (CloudEvents 1.0.2, JSON format § 4). Each event is decoded independently, as by
 * `decodeStructuredJson`. The whole batch is rejected if it is not a UTF-8 JSON array (MALFORMED) or has more than
 * `maxEvents` elements (TOO_LARGE, without decoding any). Never throws and takes linear time.
 */
export function decodeBatchJson(bytes: Uint8Array, maxEvents: number): Result<readonly Decoded[]> {
  const document = jsonDocument(bytes);
  if (document === undefined) {
    return reject("", "MALFORMED", "The batch is not valid UTF-8, which JSON requires (RFC 8259 § 8.1).");
  }
  const array = readJsonObjects(document.text, maxEvents, MAX_ATTRIBUTES);
  if (!array.ok) return reject("", "MALFORMED", `The batch ${array.description}.`);
  if (array.count > maxEvents) return tooManyEvents(array.count, maxEvents);
  const events = array.value.map((members): Decoded =>
    members === undefined
      ? reject("", "MALFORMED", "The event is not a JSON object.")
      : decodeMembers(members, document),
  );
  return { ok: true, value: events };
}
