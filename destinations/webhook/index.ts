import { ownerOf } from "#core/subscriptions/name.ts";
import { type WebhooksConfig } from "#runtime/settings/webhooks.ts";

import { type AddressPolicy, createAddressPolicy } from "./address-policy.ts";
import { createHttpClient, type HttpClient } from "./http-client.ts";
import { createKeyring, type Keyring } from "./keyring.ts";

/** An address policy, and a client that obeys it. */
export interface Outbound {
  readonly policy: AddressPolicy;
  readonly client: HttpClient;
}

/** What a process needs to check, sign and send webhooks. Disposing of it closes the connections. */
export interface Webhooks extends AsyncDisposable {
  /** For the URLs of the subscription with this id. The operator and tenants share no connection or access token. */
  outboundFor(this: void, subscriptionId: string): Outbound;
  readonly keyring: Keyring;
  /** This installation's name in the CloudEvents handshake. */
  readonly origin: string;
}

export function createWebhooks({
  allowedNetworks = [],
  tenantAllowedNetworks = [],
  secretKeys = [],
  proxyUrl,
  origin,
}: WebhooksConfig): Webhooks {
  const clients = new AsyncDisposableStack();
  const obeying = (policy: AddressPolicy): Outbound => ({
    policy,
    client: clients.use(createHttpClient({ policy, proxyUrl })),
  });
  const operator = obeying(createAddressPolicy(allowedNetworks));
  const tenants = obeying(createAddressPolicy(tenantAllowedNetworks, "tenant"));
  return {
    outboundFor: (id) => (ownerOf(id) === undefined ? operator : tenants),
    keyring: createKeyring(secretKeys),
    origin,
    [Symbol.asyncDispose]: () => clients.disposeAsync(),
  };
}
