import { type Plain } from "../driver.ts";

/** What identifies Weir to one origin. */
export interface WebhookCredentials {
  /** Custom headers, by lower-case name. */
  readonly headers: Readonly<Record<string, string>>;
  /** The whole URL, if it is secret. */
  readonly url?: string | undefined;
  /** For OAuth. */
  readonly clientSecret?: string | undefined;
  /** The private key of the client certificate, in PEM. */
  readonly clientKey?: string | undefined;
}

/** A replaced key signs until `expiresAt`, in milliseconds since 1970. */
export interface SigningKey {
  readonly secret: string;
  readonly expiresAt?: number;
}

/** What is encrypted of a webhook subscription. */
export interface WebhookSecrets extends WebhookCredentials {
  /** The current one first. */
  readonly keys: readonly SigningKey[];
  /** Likewise for the extra signature, if it has a secret of its own. */
  readonly extraKeys?: readonly SigningKey[] | undefined;
}

export type PlainWebhook = Plain<"webhook", WebhookSecrets>;
