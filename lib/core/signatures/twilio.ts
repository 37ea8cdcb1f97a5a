import { essenceOf } from "../cloudevents/media-type.ts";
import { decodeFormText } from "../encoding/percent.ts";
import { decodeUtf8Lossy } from "../encoding/utf8.ts";
import { type Crypto } from "./crypto.ts";
import { type SignatureFormat } from "./formats.ts";
import { type HeaderOf } from "./signed-text.ts";

// Twilio signs a form's fields instead of its bytes. Any other body is covered by its hash, which is in the signed URL.

/** The header with which Twilio names its HMAC's hash, if that is not SHA-1. */
const SETTINGS = "X-Twilio-Webhooks-Signature-Settings";

/** Anyone can make a source sort a form. Twilio's have a few dozen fields. */
const MAX_FIELDS = 1_000;
const BODY_HASH = /(?:^|[?&])bodySHA256=([^&]*)/;

/** The hash of a request's signature. */
export function hashOf({ hash, body }: SignatureFormat, header: HeaderOf): SignatureFormat["hash"] {
  const isChosen = body === "twilio" && /(^|,)\s*algorithm=HMAC_SHA256\s*(,|$)/i.test(header(SETTINGS) ?? "");
  return isChosen ? "sha256" : hash;
}

/** What Twilio signs in place of a body. Undefined if the URL has another body's hash, or the form has too many fields. */
export function twilioBodyOf(url: string, body: Uint8Array, crypto: Crypto): string | undefined {
  const hash = BODY_HASH.exec(url)?.[1];
  if (hash !== undefined) return hash === sha256(body, crypto) ? "" : undefined;

  const fields = decodeUtf8Lossy(body).split("&", MAX_FIELDS + 1);
  if (fields.length > MAX_FIELDS) return undefined;
  const values = new Map<string, Set<string>>();
  for (const field of fields) {
    const [name = "", value = ""] = field.split(/=(.*)/s, 2).map(decodeFormText);
    values.set(name, (values.get(name) ?? new Set<string>()).add(value));
  }
  return [...values.keys()]
    .toSorted()
    .flatMap((name) => [...values.get(name)!].toSorted().map((value) => name + value))
    .join("");
}

/** The query to send with a request. If its signature is Twilio's and its body is no form, that has the body's hash. */
export function withBodyHash(
  format: SignatureFormat,
  request: { readonly query?: string | undefined; readonly header: HeaderOf; readonly body: Uint8Array },
  crypto: Crypto,
): string | undefined {
  const { query, header, body } = request;
  if (format.body !== "twilio" || BODY_HASH.test(query ?? "")) return query;
  if (essenceOf(header("content-type") ?? "") === "application/x-www-form-urlencoded") return query;
  return `${query ? `${query}&` : ""}bodySHA256=${sha256(body, crypto)}`;
}

function sha256(body: Uint8Array, crypto: Crypto): string {
  const hash = crypto.createHash("sha256");
  hash.update(body);
  return hash.digest("hex");
}
