import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { type ViewerKey } from "#postgres/tenants/viewer-keys.ts";

// A viewer token is not stored. Its secret says what it allows: PREFIX SIGNATURE.KEY.EXPIRY.NONCE.FILTER,
// followed by .TYPES if it has no tenant.

/** Differs from that of tenant tokens, so that the prefix alone tells how to verify a token. */
export const VIEWER_PREFIX = "weir_vt_";

const UUID = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}";
const FORM = new RegExp(
  String.raw`^${VIEWER_PREFIX}([0-9a-f]{64})\.((${UUID})\.(\d{1,15})\.(\w+)\.([\w-]+)(?:\.([\w-]+))?)$`,
);

/** What a viewer token allows. */
export interface ViewerGrant {
  readonly filter: string;
  /** Patterns without white space. Empty for a tenant's viewer, which reads the public types. */
  readonly types: readonly string[];
  /** In epoch milliseconds. */
  readonly expiresAt: number;
}

/** What a secret says about itself. Trust none of it until `isSignedBy` has confirmed it. */
export interface ViewerClaims extends ViewerGrant {
  readonly keyId: string;
  /** Tells the token from others with the same filter. */
  readonly nonce: string;
  isSignedBy(key: ViewerKey): boolean;
}

/** Makes the secret of a viewer token for the key's owner. */
export function signViewerSecret(key: ViewerKey, { filter, types, expiresAt }: ViewerGrant): string {
  const nonce = randomBytes(8).toString("hex");
  const texts = types.length === 0 ? [filter] : [filter, types.join(" ")];
  const signed = [
    key.id,
    expiresAt,
    nonce,
    ...texts.map((text) => Buffer.from(text).toString("base64url")),
  ].join(".");
  return `${VIEWER_PREFIX}${signatureOf(key, signed).toString("hex")}.${signed}`;
}

/** Takes a secret apart. Returns undefined if it is malformed. */
export function parseViewerSecret(secret: string): ViewerClaims | undefined {
  const match = FORM.exec(secret);
  if (match === null) return undefined;
  const [, signature, signed, keyId, expiresAt, nonce, filter, types] = match;
  return {
    keyId: keyId!,
    expiresAt: Number(expiresAt),
    nonce: nonce!,
    filter: Buffer.from(filter!, "base64url").toString(),
    types: types === undefined ? [] : Buffer.from(types, "base64url").toString().split(" "),
    isSignedBy: (key) => timingSafeEqual(signatureOf(key, signed!), Buffer.from(signature!, "hex")),
  };
}

function signatureOf({ secret }: ViewerKey, text: string): Buffer {
  return createHmac("sha256", secret).update(text).digest();
}
