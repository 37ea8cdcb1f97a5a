import { encodeUtf8 } from "../encoding/utf8.ts";
import { type CloudEvent } from "../event.ts";

/** The extension attribute that says whose event it is. */
export const TENANT_EXTENSION = "tenant";

/** What {@link isTenantId} accepts, for messages. */
export const TENANT_ID_RULE = '1 to 128 bytes of printable text with no space at either end, and not "-"';

const MAX_BYTES = 128;
const PLAIN = /^[A-Za-z0-9._:-]+$/;
// U+FFFD replaces bytes that could not be decoded, so different customers' ids can turn into the same text with it.
const UNUSABLE = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\p{Noncharacter_Code_Point}\ufffd]|^\p{Zs}|\p{Zs}$/u;

/** Whether a text follows {@link TENANT_ID_RULE}. Ids are compared byte for byte, and never normalised. */
export function isTenantId(text: string): boolean {
  if (text === "" || text === "-" || text.length > MAX_BYTES) return false;
  return PLAIN.test(text) || (!UNUSABLE.test(text) && encodeUtf8(text).byteLength <= MAX_BYTES);
}

/** The tenant that an event belongs to. Undefined if its extension is missing or is no tenant id. */
export function tenantOf({ extensions }: Pick<CloudEvent, "extensions">): string | undefined {
  const value = extensions.get(TENANT_EXTENSION);
  return value !== undefined && isTenantId(value) ? value : undefined;
}
