import { createPrivateKey, randomBytes } from "node:crypto";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { cloudEvent } from "../../sdk/index.ts";
import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { createCertificate, tlv } from "../support/certificate.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { openPool } from "../support/postgres/query.ts";
import { type Clients, createClients, PROTOCOLS, rejectionOf } from "../support/server/clients.ts";
import { createSubscriber, type Init, PULL, type Subscriber } from "../support/deliveries/subscriber.ts";

// The limits on the storage and the work that a tenant can cause.

const TYPE = "com.example.public";
const SINCE = timestampFromMs(Date.now() - 3_600_000);
const SLOWLY = { timeout: 60_000, interval: 400 };

let fixture: DeliveryFixture;
let operator: Clients;
let pool: ReturnType<typeof openPool>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({
    serve: true,
    env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" },
  });
  operator = fixture.clients;
  pool = openPool(fixture.weir.databaseUrl, 3);
  await operator.eventTypes.updateEventType({
    eventType: { name: `eventTypes/${TYPE}`, public: true },
    updateMask: { paths: ["public"] },
  });
}, 60_000);
afterAll(async () => {
  await pool[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

async function count(from: string, ...values: unknown[]): Promise<number> {
  return (await pool.query<{ count: number }>(`select count(*)::int from ${from}`, values)).rows[0]!.count;
}

function recover({ deliveries, main }: Subscriber, mode: RecoveryMode) {
  return deliveries.recoverDeliveries({ subscription: main, since: SINCE, mode, dryRun: false });
}

test("what a deleted tenant left is hidden from the next token at once, and then removed", async () => {
  await using receiver = await startReceiver((_, response) => void response.end("confidential"));
  const webhook = { destination: { case: "webhook", value: { url: receiver.url } } } as const;
  const [old, neighbour] = [await createSubscriber(fixture), await createSubscriber(fixture)];
  for (const tenant of [old, neighbour]) await tenant.subscribe(webhook);
  await old.subscribe(webhook, "earlier");
  const [event] = (await old.publish(TYPE)) as [string];
  await neighbour.publish(TYPE);
  await expect.poll(() => old.list(DeliveryState.DELIVERED), SLOWLY).toHaveLength(2);
  await expect.poll(() => neighbour.list(DeliveryState.DELIVERED), SLOWLY).toHaveLength(1);
  const deliveries = await old.list();
  const { recovery } = await recover(old, RecoveryMode.FAILED);
  await old.subscriptions.deleteSubscription({ name: "subscriptions/earlier" });
  const { rows } = await pool.query<{ key: number }>(
    "select key from delivery.subscription where tenant = $1",
    [old.id],
  );
  const keys = rows.map(({ key }) => key);

  // The lock keeps the worker from removing anything, so that what follows tests the hiding.
  const blocker = await pool.connect();
  try {
    await blocker.query("begin; lock table delivery.attempt in share mode");
    await operator.tenants.deleteTenant({ name: old.parent, dryRun: false });
    const next = await createSubscriber(fixture, old.id);
    await next.subscribe();

    for (const { name, webhookId } of deliveries) {
      expect((await operator.deliveries.getDelivery({ name })).delivery!.attempts).toHaveLength(1);
      for (const method of ["getDelivery", "retryDelivery", "cancelDelivery"] as const)
        expect((await rejectionOf(next.deliveries[method]({ name }))).reason).toBe("DELIVERY_NOT_FOUND");
      for (const query of [{}, { event }, { webhookId }])
        expect(
          (await next.deliveries.listDeliveries({ parent: "subscriptions/-", ...query })).deliveries,
        ).toEqual([]);
    }
    for (const method of ["getRecovery", "cancelRecovery"] as const)
      expect((await rejectionOf(next.deliveries[method]({ name: recovery!.name }))).reason).toBe(
        "RECOVERY_NOT_FOUND",
      );
    expect((await next.deliveries.listRecoveries({})).recoveries).toEqual([]);
    expect(
      (await next.deliveries.explainDelivery({ subscription: next.main, event })).delivery,
    ).toBeUndefined();
    const { stations } = await next.search.getEventJourney({ name: event });
    expect(stations.map(({ station }) => station.case)).toEqual(["accepted", "stored"]);
    expect((await next.search.waitForEvent({ name: event })).deliveries).toEqual([]);
  } finally {
    blocker.release(true);
  }

  await expect.poll(() => count("delivery.subscription where key = any($1)", keys), SLOWLY).toBe(0);
  for (const table of ["delivery", "recovery", "attempt_count", "queue", "removal"])
    expect(await count(`delivery.${table} where subscription = any($1)`, keys)).toBe(0);
  const ids = deliveries.map(({ name }) => name.split("/").at(-1));
  expect(await count("delivery.attempt where delivery = any($1)", ids)).toBe(0);
  expect((await neighbour.list())[0]!.lastAttempt!.responsePreview).toBe("confidential");
  expect((await operator.tenants.getTenant({ name: old.parent })).tenant!.subscriptionCount).toBe(1);
}, 120_000);

/** A tenant with a limit of its own, in place of the test run's high default. */
async function limitedTenant(requestsPerSecond: number): Promise<Subscriber> {
  const tenant = await createSubscriber(fixture);
  await operator.tenants.updateTenant({ tenant: { name: tenant.parent, limits: { requestsPerSecond } } });
  return tenant;
}

async function overspend({ id }: Subscriber): Promise<void> {
  const text = `insert into admin.tenant_budget values ($1, now() + interval '1 hour')
    on conflict (tenant) do update set spent_until = excluded.spent_until`;
  await pool.query(text, [id]);
}

test("a delivery keeps 100 attempts, and a tenant's keeps the text of the first and the latest five", async () => {
  const retry = { delays: Array.from({ length: 20 }, () => millis(0)) };
  const tenant = await createSubscriber(fixture);
  await tenant.subscribe({ ...PULL, retry });
  const [event] = (await tenant.publish(TYPE)) as [string];
  const own = await fixture.pull({}, { retry });
  await own.publish("1");
  const numbers = Array.from({ length: 104 }, (_, index) => String(index + 1));

  async function fail({ deliveries }: Clients, subscription: string) {
    let name = "";
    for (const error of numbers) {
      const [pulled] = (await deliveries.pullDeliveries({ subscription, wait: millis(20_000) })).deliveries;
      name = pulled!.name;
      await deliveries.nackDeliveries({ subscription, ackIds: [pulled!.ackId], error });
      if (Number(error) % 21 === 0) await deliveries.retryDelivery({ name });
    }
    expect(await count("delivery.attempt where delivery = $1", name.split("/").at(-1))).toBe(100);
    return (await deliveries.getDelivery({ name })).delivery!;
  }
  const [tenants, operators] = await Promise.all([fail(tenant, tenant.main), fail(operator, own.name)]);

  expect([tenants.attemptCount, operators.attemptCount]).toEqual([104, 104]);
  expect(operators.attempts).toMatchObject(numbers.slice(4).map((error) => ({ error, textRemoved: false })));
  expect(tenants.attempts).toMatchObject([
    { error: "1", textRemoved: false },
    ...Array.from({ length: 94 }, () => ({ error: "", textRemoved: true })),
    ...numbers.slice(-5).map((error) => ({ error, textRemoved: false })),
  ]);
  const { stations, truncated } = await tenant.search.getEventJourney({ name: event });
  expect([stations.at(-1)!.station.value, truncated]).toMatchObject([
    { attemptCount: 104, attempts: tenants.attempts.slice(-20) },
    true,
  ]);
  const counted = `delivery.attempt_count join delivery.subscription on key = subscription, generate_series(1, failed)
    where tenant = $1`;
  await expect.poll(() => count(counted, tenant.id), SLOWLY).toBe(104);
}, 120_000);

test("a tenant whose nacks wrote too much must wait to pull, but can finish its leases, read and pause", async () => {
  const tenant = await limitedTenant(5);
  const { deliveries, main: subscription } = tenant;
  await tenant.subscribe();
  await tenant.publish(...Array.from({ length: 101 }, () => TYPE));
  const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 500 });
  const [last, ...ackIds] = pulled.deliveries.map(({ ackId }) => ackId);

  await deliveries.nackDeliveries({ subscription, ackIds, error: "e".repeat(4_096) });

  expect(await deliveries.pullDeliveries({ subscription }).catch(weirErrorOf)).toMatchObject({
    reason: "TENANT_LIMIT",
    retryAfterMs: expect.any(Number) as number,
  });
  await deliveries.extendLeases({ subscription, ackIds: [last!] });
  expect((await deliveries.ackDeliveries({ subscription, ackIds: [last!] })).expiredAckIds).toEqual([]);
  expect((await tenant.list(DeliveryState.RETRYING))[0]!.lastAttempt!.error).toBe(`${"e".repeat(1_310)}…`);
  await tenant.subscriptions.pauseSubscription({ name: subscription });

  const again = () => deliveries.nackDeliveries({ subscription, ackIds, error: "e".repeat(4_096) });
  await again();
  expect((await rejectionOf(again())).reason).toBe("TENANT_LIMIT");
});

test("a tenant's releases count against its pulls, and are never refused", async () => {
  const tenant = await limitedTenant(2);
  const { deliveries, main: subscription } = tenant;
  await tenant.subscribe();
  await tenant.publish(...Array.from({ length: 250 }, () => TYPE));
  const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 500 });
  const [last, ...others] = pulled.deliveries.map(({ ackId }) => ackId);

  for (const ackIds of [others, [last!]])
    expect((await deliveries.releaseDeliveries({ subscription, ackIds })).expiredAckIds).toEqual([]);
  await expect(deliveries.pullDeliveries({ subscription })).rejects.toThrow("more work than the limit");
});

test("a tenant that has overspent gets new events, while its retries and recoveries wait", async () => {
  await using receiver = await startReceiver(
    (_, response) => void response.writeHead(500).end("e".repeat(4_096)),
  );
  const tenant = await createSubscriber(fixture);
  const retry = { delays: [millis(0), millis(0), millis(0)] };
  await tenant.subscribe({ destination: { case: "webhook", value: { url: receiver.url } }, retry });
  await overspend(tenant);
  const { recovery } = await recover(tenant, RecoveryMode.FAILED);
  const getRecovery = async () => (await tenant.deliveries.getRecovery({ name: recovery!.name })).recovery!;
  const waitsLong = async () =>
    timestampMs((await tenant.list())[0]!.nextAttemptTime!) > Date.now() + 1_800_000;

  await tenant.publish(TYPE);

  await expect
    .poll(() => tenant.list(), SLOWLY)
    .toMatchObject([{ attemptCount: 2, state: DeliveryState.RETRYING }]);
  expect(await waitsLong()).toBe(true);
  await tenant.subscriptions.resumeSubscription({ name: tenant.main });
  const { waitingFor } = await tenant.deliveries.retryWaitingDeliveries({ subscription: tenant.main });
  expect(waitingFor).toContain("allowance");
  expect(await waitsLong()).toBe(true);
  expect(await getRecovery()).toMatchObject({
    state: RecoveryState.RUNNING,
    waitingFor: expect.stringContaining("requests_per_second") as string,
  });

  receiver.respond = () => 200;
  await operator.tenants.updateTenant({
    tenant: { name: tenant.parent, limits: { requestsPerSecond: 500 } },
  });
  await tenant.subscriptions.resumeSubscription({ name: tenant.main });
  await expect.poll(() => tenant.list(DeliveryState.DELIVERED), SLOWLY).toHaveLength(1);
  await expect.poll(getRecovery, SLOWLY).toMatchObject({ state: RecoveryState.COMPLETED });
}, 120_000);

test("a recovery that finds nothing pays for the payloads that it reads", async () => {
  const tenant = await createSubscriber(fixture);
  await operator.tenants.updateTenant({ tenant: { name: tenant.parent, limits: { requestsPerSecond: 50 } } });
  await tenant.subscribe({ ...PULL, filter: "data.n = 1" });
  const [extensions, data] = [{ tenant: tenant.id }, { text: "a".repeat(600_000) }];
  const event = cloudEvent({ id: "large", source: "shop", type: TYPE, time: new Date(), extensions, data });
  await operator.ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
  const before = new Date(Date.now() - 60_000);
  await pool.query("insert into admin.tenant_budget values ($1, $2)", [tenant.id, before]);

  const { recovery } = await recover(tenant, RecoveryMode.MISSING);

  await expect
    .poll(async () => (await tenant.deliveries.getRecovery({ name: recovery!.name })).recovery, SLOWLY)
    .toMatchObject({ state: RecoveryState.COMPLETED, counts: { created: 0n } });
  const spent = "admin.tenant_budget where tenant = $1 and spent_until > $2::timestamptz + interval '1 s'";
  expect(await count(spent, tenant.id, before)).toBe(1);
}, 120_000);

test("the audit log keeps a tenant's latest 1,000 calls that changed nothing, and all its changes", async () => {
  const tenant = await createSubscriber(fixture);
  await tenant.subscribe();
  const invalid = () => rejectionOf(tenant.subscriptions.pauseSubscription({ name: "subscriptions/none" }));
  await invalid();
  await pool.query(
    `insert into admin.audit_entry (principal, method, resource, dry_run, result, unchanged_tenant)
     select principal, method, 'copy', dry_run, result, unchanged_tenant from admin.audit_entry, generate_series(1, 1000)
     where unchanged_tenant = $1`,
    [tenant.id],
  );

  await invalid();
  await tenant.subscriptions.deleteSubscription({ name: tenant.main, validateOnly: true });

  const own = "admin.audit_entry where principal = $1";
  expect(await count(own, tenant.tokenName)).toBe(1_001);
  expect(await count(`${own} and resource = 'copy'`, tenant.tokenName)).toBe(998);
  expect(await count(`${own} and method like '%/CreateSubscription'`, tenant.tokenName)).toBe(1);
});

test("a cancellation counts only what the tenant sees, with the filters that its subscriptions may have", async () => {
  const tenant = await createSubscriber(fixture);
  const type = `com.example.${tenant.id}`;
  const setPublic = (isPublic: boolean) =>
    operator.eventTypes.updateEventType({
      eventType: { name: `eventTypes/${type}`, public: isPublic },
      updateMask: { paths: ["public"] },
      maxDroppedDeliveries: -1,
    });
  await setPublic(true);
  await tenant.subscribe();
  await tenant.publish(type, TYPE);
  await setPublic(false);
  const subscription = tenant.main;
  const { recovery } = await tenant.deliveries.cancelDeliveries({ subscription, all: true });
  expect(recovery!.counts!.cancelled).toBe(1n);
  const costly = Array.from({ length: 9 }, (_, index) => `data.a = ${index}`).join(" OR ");
  for (const { deliveries } of [tenant, operator]) {
    const cancel = (filter: string) => rejectionOf(deliveries.cancelDeliveries({ subscription, filter }));
    expect((await cancel('principal = "alice"')).reason).toBe("INVALID_FILTER");
    expect((await cancel(costly)).message).toContain("At most 8 conditions");
  }
});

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

  await pool.query("update delivery.subscription set filter = $1 where tenant = $2", [filter, a.id]);
  expect((await update({ description: "new" })).subscription).toMatchObject({ filter, description: "new" });
  await update({ filter });
});

test("eight conditions of a tenant's tail may scan the payload", async () => {
  const { tail } = await createSubscriber(fixture);
  const call = new AbortController();
  const open = (client: typeof tail, length: number) => {
    const filter = Array.from({ length }, (_, at) => `data.v${at}[*] IN (1, 2)`).join(" OR ");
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
  const ack = (secret: string, length: number) => {
    const ackIds = Array.from({ length }, () => "x");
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
