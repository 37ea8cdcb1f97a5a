import { asciiSet, consistsOf, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { percentDecode, percentEncode, UNRESERVED } from "../encoding/percent.ts";
import { utf8Length } from "../encoding/utf8.ts";
import { type Result } from "../reason.ts";
import { reject } from "../violations.ts";

const PREFIX = "eventTypes/";
/** The characters that an encoded type can have. */
export const ENCODED: Uint8Array = asciiSet(`${LETTERS_AND_DIGITS}-._~%`);
/** The longest type that ingest accepts. */
export const MAX_TYPE_BYTES: number = 1_024;

/** Formats the resource name of an event type, `eventTypes/{type}`, percent-encoded as in event names. */
export function formatEventTypeName(type: string): string {
  return PREFIX + percentEncode(type, UNRESERVED);
}

/** Returns the type that a resource name stands for, or rejects with INVALID_NAME on `field`. */
export function parseEventTypeName(name: string, field: string = "name"): Result<string> {
  const encoded = name.startsWith(PREFIX) ? name.slice(PREFIX.length) : "";
  const type = consistsOf(encoded, ENCODED) ? percentDecode(encoded) : undefined;
  if (type && utf8Length(type) <= MAX_TYPE_BYTES && !/\p{Cc}/u.test(type)) return { ok: true, value: type };
  return reject(
    field,
    "INVALID_NAME",
    "Use eventTypes/{type}, and percent-encode everything in the type except letters, digits and - . _ ~ (as %XX). A type has 1 to 1,024 bytes and no control characters.",
  );
}
