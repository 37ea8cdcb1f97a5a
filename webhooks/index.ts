import { type WebhooksConfig } from "#runtime/settings/webhooks.ts";

import { type AddressPolicy, createAddressPolicy } from "./address-policy.ts";
import { createHttpClient, type HttpClient } from "./http-client.ts";
import { createKeyring, type Keyring } from "./keyring.ts";

/** What a process needs to check, sign and send webhooks. Disposing of it closes the connections. */
export interface Webhooks extends AsyncDisposable {
  readonly policy: AddressPolicy;
  readonly client: HttpClient;
  readonly keyring: Keyring;
  /** This installation's name in the CloudEvents handshake. */
  readonly origin: string;
}

export function createWebhooks({
  allowedNetworks = [],
  secretKeys = [],
  proxyUrl,
  origin,
}: WebhooksConfig): Webhooks {
  const policy = createAddressPolicy(allowedNetworks);
  const client = createHttpClient({ policy, proxyUrl });
  const keyring = createKeyring(secretKeys);
  return { policy, client, keyring, origin, [Symbol.asyncDispose]: () => client[Symbol.asyncDispose]() };
}
