/** How requests are signed. The same data serves to sign them and to verify them. */
export interface SignatureFormat {
  /** The header with the signature. */
  readonly header: string;
  /** That header's value, with `${signature}` and perhaps `${timestamp}`. */
  readonly value: string;
  /** Set if the value is a list, whose item with the signature is repeated for each secret. */
  readonly separator?: string;
  /** What the HMAC covers, with `${body}`, and perhaps `${timestamp}` and `${id}`. */
  readonly signedText: string;
  readonly hash: (typeof HASHES)[number];
  readonly encoding: (typeof ENCODINGS)[number];
  /** The key is the secret's text, or the base64 after its `whsec_`. A token is sent as it is, with no HMAC. */
  readonly secret: "text" | "base64" | "token";
  readonly timestampHeader?: string | undefined;
  /** The header with the signed id. */
  readonly idHeader?: string;
}

/** The values of SignatureHash in proto/weir/v1/signature.proto, in its order from 1. */
export const HASHES = ["sha256", "sha1", "sha512"] as const;
/** The values of SignatureEncoding, likewise. */
export const ENCODINGS = ["hex", "base64"] as const;
/** The values of Provider, likewise. */
export const PROVIDER_NAMES = [
  "standard",
  "svix",
  "stripe",
  "github",
  "shopify",
  "slack",
  "paddle",
  "custom",
  "token",
] as const;

export type ProviderName = (typeof PROVIDER_NAMES)[number];

/** A provider's row in {@link PROVIDERS}. */
export interface ProviderRow {
  /** The name in messages and forms. */
  readonly label: string;
  /** For "custom" and "token", the defaults of what a user chooses. */
  readonly format: SignatureFormat;
}

const PLAIN_HMAC = {
  value: "${signature}",
  signedText: "${body}",
  hash: "sha256",
  encoding: "hex",
  secret: "text",
} as const;

function standardWebhooks(prefix: string): SignatureFormat {
  return {
    header: `${prefix}-signature`,
    value: "v1,${signature}",
    separator: " ",
    signedText: "${id}.${timestamp}.${body}",
    hash: "sha256",
    encoding: "base64",
    secret: "base64",
    timestampHeader: `${prefix}-timestamp`,
    idHeader: `${prefix}-id`,
  };
}

export const PROVIDERS: Readonly<Record<ProviderName, ProviderRow>> = {
  standard: { label: "Standard Webhooks", format: standardWebhooks("webhook") },
  svix: { label: "Svix", format: standardWebhooks("svix") },
  stripe: {
    label: "Stripe",
    format: {
      ...PLAIN_HMAC,
      header: "Stripe-Signature",
      value: "t=${timestamp},v1=${signature}",
      separator: ",",
      signedText: "${timestamp}.${body}",
    },
  },
  github: {
    label: "GitHub",
    format: { ...PLAIN_HMAC, header: "X-Hub-Signature-256", value: "sha256=${signature}" },
  },
  shopify: {
    label: "Shopify",
    format: { ...PLAIN_HMAC, header: "X-Shopify-Hmac-Sha256", encoding: "base64" },
  },
  slack: {
    label: "Slack",
    format: {
      ...PLAIN_HMAC,
      header: "X-Slack-Signature",
      value: "v0=${signature}",
      signedText: "v0:${timestamp}:${body}",
      timestampHeader: "X-Slack-Request-Timestamp",
    },
  },
  paddle: {
    label: "Paddle",
    format: {
      ...PLAIN_HMAC,
      header: "Paddle-Signature",
      value: "ts=${timestamp};h1=${signature}",
      separator: ";",
      signedText: "${timestamp}:${body}",
    },
  },
  custom: { label: "Custom HMAC", format: { ...PLAIN_HMAC, header: "" } },
  token: { label: "Token in a header", format: { ...PLAIN_HMAC, header: "", secret: "token" } },
};
