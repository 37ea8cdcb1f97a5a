import { asciiSet, consistsOf, LETTERS_AND_DIGITS } from "./encoding/ascii.ts";
import { reject } from "./violations.ts";
import { percentDecode } from "./encoding/percent.ts";
import { type Result } from "./reason.ts";

const ENCODED = /* @__PURE__ */ asciiSet(`${LETTERS_AND_DIGITS}-._~%`);

/** The attributes that identify an event. */
export interface EventIdentity {
  readonly source: string;
  readonly id: string;
}

/**
 * Formats an event's resource name: `events/{source}:{id}`. Both parts are percent-encoded: RFC 3986 unreserved
 * characters are kept, and every other UTF-8 byte becomes uppercase %XX.
 */
export function formatEventName(source: string, id: string): string {
  return `events/${encodePart(source)}:${encodePart(id)}`;
}

// Not percentEncode, which would add half a kilobyte to every page that uses the SDK.
function encodePart(text: string): string {
  return encodeURIComponent(text.toWellFormed()).replaceAll(
    /[!'()*]/g,
    (each) => `%${each.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

/**
 * Parses an event's resource name. Accepts lowercase and unnecessary percent-encodings, but not a character that should
 * have been encoded. Rejects with INVALID_NAME on the field "name".
 */
export function parseEventName(name: string): Result<EventIdentity> {
  const [source, id, ...more] = name.startsWith("events/") ? name.slice("events/".length).split(":", 3) : [];
  const decoded = [source, id].map((part) =>
    part && consistsOf(part, ENCODED) ? percentDecode(part) : undefined,
  );
  if (more.length > 0 || decoded[0] === undefined || decoded[1] === undefined) {
    return reject(
      "name",
      "INVALID_NAME",
      "An event name must be events/{source}:{id}. In both parts, percent-encode everything except letters, digits and - . _ ~ (as %XX).",
    );
  }
  return { ok: true, value: { source: decoded[0], id: decoded[1] } };
}
