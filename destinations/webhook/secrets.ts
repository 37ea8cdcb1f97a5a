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

/** What is encrypted of a webhook subscription. */
export interface WebhookSecrets extends WebhookCredentials {
  /** The current signing key first. A replaced one signs until `expiresAt`, in milliseconds since 1970. */
  readonly keys: readonly { readonly secret: string; readonly expiresAt?: number }[];
}

export type PlainWebhook = Plain<"webhook", WebhookSecrets>;
