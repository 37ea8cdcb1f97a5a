import { decodeBase64 } from "../encoding/base64.ts";

const PREFIX = "whsec_";
/** The lower limit is that of Standard Webhooks. */
const [MIN_BYTES, MAX_BYTES] = [24, 128];

/** What an HMAC secret looks like, for messages. */
export const SIGNING_SECRET_RULE: string = `${PREFIX} followed by ${MIN_BYTES} to ${MAX_BYTES} bytes in base64, with its = padding`;

/** Returns why an HMAC secret cannot be used, or undefined if it can. The text never contains the secret. */
export function checkSigningSecret(secret: string, name: string = "The secret"): string | undefined {
  const bytes = secret.startsWith(PREFIX) ? (decodeBase64(secret.slice(PREFIX.length))?.length ?? 0) : 0;
  if (bytes >= MIN_BYTES && bytes <= MAX_BYTES) return undefined;
  return `${name} must be ${SIGNING_SECRET_RULE}. Leave it out to get a new one.`;
}
