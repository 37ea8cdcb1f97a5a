import { type Result } from "./reason.ts";
import { isSubscriptionId } from "./subscriptions/name.ts";
import { reject } from "./violations.ts";

/** Starts every key's secret. It lets secret scanners recognise a leaked key, and tells it from other tokens. */
export const API_KEY_PREFIX = "weir_ak_";

const COLLECTION = "apiKeys/";

/** Whether a text can be a key's id. The rule is that of subscriptions. */
export function isApiKeyId(id: string): boolean {
  return isSubscriptionId(id);
}

/** The resource name of a key, which is also its principal. */
export function formatApiKeyName(id: string): string {
  return COLLECTION + id;
}

/** Returns the id of the key with this name, or INVALID_NAME. The error does not quote the name, which may be a secret. */
export function parseApiKeyName(name: string): Result<string> {
  const id = name.slice(COLLECTION.length);
  if (name.startsWith(COLLECTION) && isApiKeyId(id)) return { ok: true, value: id };
  return reject("name", "INVALID_NAME", "This is not the name of an API key. Use apiKeys/{id}.");
}
