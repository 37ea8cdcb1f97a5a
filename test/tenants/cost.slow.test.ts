import { createPrivateKey, randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";

import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { openPool } from "../support/postgres/query.ts";
import { createClients, PROTOCOLS, rejectionOf } from "../support/server/clients.ts";
import { createCertificate, tlv } from "../support/certificate.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { createSubscriber, type Init, PULL } from "../support/deliveries/subscriber.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" } });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const messageOf = async (call: Promise<unknown>) => (await rejectionOf(call)).message;

/** Only the sizes of this key's numbers are right, because finding large primes takes long. Nothing is sent with it. */
function withRsaKey(bits: number, exponentBits = bits / 2): Init {
  const integer = (length: number) =>
    tlv(0x02, Buffer.concat([Buffer.of(0, 255), randomBytes(length / 8 - 1)]));
  const [version, e] = [tlv(0x02, Buffer.of(0)), tlv(0x02, Buffer.of(1, 0, 1))];
  // The rest of RFC 8017's RSAPrivateKey: d, the two primes, their exponents and the coefficient.
  const rest = [bits, bits / 2, bits / 2, exponentBits, exponentBits, bits / 2].map(integer);
  const der = tlv(0x30, Buffer.concat([version, integer(bits), e, ...rest]));
  const { certificate, key } = createCertificate(
    undefined,
    createPrivateKey({ format: "der", type: "pkcs1", key: der }),
  );
  const value = {
    url: `https://${CLOSED_ADDRESS}/hook`,
    tls: { clientCertificate: certificate, clientKey: key },
  };
  return { filter: "type = none", destination: { case: "webhook", value } };
}

test("a tenant's RSA key has at most 4,096 bits, and the operator's any number", async () => {
  const a = await createSubscriber(fixture);
  for (const subscription of [withRsaKey(4_160), withRsaKey(4_096, 4_096)]) {
    expect(await messageOf(a.subscribe(subscription))).toContain("RSA with at most 4096 bits");
    await fixture.clients.subscriptions.createSubscription({
      subscriptionId: "a",
      subscription,
      validateOnly: true,
    });
  }
  await a.subscribe(withRsaKey(4_096));
});

test("three conditions of a tenant's filter may scan the payload, but a stored filter stays valid", async () => {
  const a = await createSubscriber(fixture);
  const three =
    'data.v[*] = 1 NOT data.s = "*a*" "two words" word data.s = "a*b" data.v[0] = 1 subject = "*a*"';
  await a.subscribe({ ...PULL, filter: three });
  const filter = `${three} data.v[*].a:*`;
  const update = (changes: object) =>
    a.subscriptions.updateSubscription({ subscription: { name: a.main, ...changes } });
  expect(await messageOf(a.subscribe({ ...PULL, filter }, "other"))).toContain(
    "At most 3 conditions may scan",
  );
  expect(await messageOf(update({ filter }))).toContain("At most 3 conditions may scan");
  await fixture.clients.subscriptions.createSubscription({
    subscriptionId: "scans",
    subscription: { ...PULL, filter },
  });

  await using pool = openPool(fixture.weir.databaseUrl, 1);
  await pool.query("update delivery.subscription set filter = $1 where tenant = $2", [filter, a.id]);
  expect((await update({ description: "new" })).subscription).toMatchObject({ filter, description: "new" });
  await update({ filter });
});

test("eight conditions of a tenant's tail may scan the payload", async () => {
  const { tail } = await createSubscriber(fixture);
  const call = new AbortController();
  const open = (client: typeof tail, count: number) => {
    const filter = Array.from({ length: count }, (_, at) => `data.v[*] = ${at}`).join(" OR ");
    return client.tailEvents({ filter }, { signal: call.signal })[Symbol.asyncIterator]().next();
  };
  expect(await messageOf(open(tail, 9))).toContain("At most 8 conditions may scan");
  for (const first of await Promise.all([open(tail, 8), open(fixture.clients.tail, 9)]))
    expect(first.value).toMatchObject({ message: { case: "opened" } });
  call.abort();
});

test("a template with too many placeholders is rejected before they are read", async () => {
  const { subscriptions } = await createSubscriber(fixture);
  const webhook = { format: WebhookFormat.TEMPLATE, template: `"${"${x}".repeat(16_000)}"` };
  const { violations } = await rejectionOf(subscriptions.previewWebhook({ webhook }));
  expect(violations).toMatchObject([{ description: "At most 100 placeholders are allowed." }]);
});

test.each(PROTOCOLS)("a tenant's request in %s has at most 2,000 parts", async (protocol) => {
  const { token, main: subscription } = await createSubscriber(fixture);
  const ack = (secret: string, count: number) => {
    const ackIds = Array.from({ length: count }, () => "x");
    return rejectionOf(
      createClients(fixture.weir.baseUrl, secret, protocol).deliveries.ackDeliveries({
        subscription,
        ackIds,
      }),
    );
  };
  expect(await ack(token, 2_000)).toMatchObject({
    reason: "TOO_LARGE",
    metadata: { limit: "2000", unit: "parts" },
  });
  expect((await ack(token, 1_000)).metadata).not.toHaveProperty("unit", "parts");
  expect((await ack(await fixture.weir.token(), 2_000)).metadata).not.toHaveProperty("unit", "parts");
});
