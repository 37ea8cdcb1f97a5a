import { createForgeryTest, FORGERY } from "#core/sources/forgery.ts";
import { ownerOf } from "#core/subscriptions/name.ts";
import { type PushKind, type PushSubscription } from "#core/subscriptions/subscription.ts";
import { type WebhooksConfig } from "#runtime/settings/webhooks.ts";

import { type AddressPolicy, createAddressPolicy } from "./address-policy.ts";
import { startAttempt } from "./attempt.ts";
import { createCache } from "./cache.ts";
import { type Driver, type Endpoint, type Outbound } from "./driver.ts";
import { createHttpClient } from "./http-client.ts";
import { createKeyring, type Keyring } from "./keyring.ts";
import { sqsDriver } from "./sqs/driver.ts";
import { webhookDriver } from "./webhook/driver.ts";

const DRIVERS: { readonly [Kind in PushKind]: Driver<Kind> } = { webhook: webhookDriver, sqs: sqsDriver };

/** The driver of a kind. Give it only destinations and messages of that kind. */
export function driverOf(kind: PushKind): Driver {
  return DRIVERS[kind] as Driver;
}

/** What a process needs to check destinations and send to them. Disposing of it closes the connections. */
export interface Destinations extends AsyncDisposable {
  readonly keyring: Keyring;
  outboundFor(this: void, subscriptionId: string): Outbound;
  /** @throws SecretKeyError if its secrets cannot be decrypted. */
  endpointOf(this: void, subscription: PushSubscription): Endpoint;
}

export function createDestinations({
  allowedNetworks = [],
  tenantAllowedNetworks = [],
  secretKeys = [],
  proxyUrl,
  origin,
}: WebhooksConfig): Destinations {
  const keyring = createKeyring(secretKeys);
  const clients = new AsyncDisposableStack();
  const obeying = (policy: AddressPolicy): Omit<Outbound, "tenant"> => ({
    policy,
    client: clients.use(createHttpClient({ policy, proxyUrl })),
    cache: createCache(),
    origin,
  });
  const operator = obeying(createAddressPolicy(allowedNetworks));
  const tenants = obeying(createAddressPolicy(tenantAllowedNetworks, "tenant"));

  function outboundFor(id: string): Outbound {
    const tenant = ownerOf(id);
    return { ...(tenant === undefined ? operator : tenants), tenant };
  }

  return {
    keyring,
    outboundFor,
    endpointOf({ id, destination, secrets, retry, filter }) {
      const plain = { destination, secrets: keyring.decrypt(secrets!, id) };
      const send = driverOf(destination.kind).createEndpoint(plain, outboundFor(id), retry);
      if (destination.kind !== "webhook") return send;
      const isForgery = createForgeryTest(destination, filter);
      return (webhookId, event) =>
        isForgery(event) ? startAttempt().reject(FORGERY) : send(webhookId, event);
    },
    [Symbol.asyncDispose]: () => clients.disposeAsync(),
  };
}
