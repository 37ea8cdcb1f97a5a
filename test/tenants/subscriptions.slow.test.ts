import { tmpdir } from "node:os";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { runInProcess, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { openPool } from "../support/postgres/query.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { startTokenEndpoint } from "../support/deliveries/servers.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createSubscriber, type Init, PULL } from "../support/deliveries/subscriber.ts";

const [PUBLIC, PRIVATE] = ["com.example.public", "com.example.private"];
const SINCE = timestampFromMs(Date.now() - 3_600_000);
const SLOWLY = { timeout: 60_000 };

let fixture: DeliveryFixture;
let operator: Clients;
beforeAll(async () => {
  // Only tenants may reach loopback, so a request that arrives was sent under their policy.
  const env = { WEIR_WEBHOOK_ALLOWED_NETWORKS: "", WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" };
  fixture = await startDeliveryFixture({ env });
  operator = fixture.clients;
  await describeType(PUBLIC, true);
  await describeType(PRIVATE, false);
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

async function describeType(type: string, isPublic: boolean): Promise<void> {
  await operator.eventTypes.updateEventType({
    eventType: { name: `eventTypes/${type}`, public: isPublic, example: '{"amount":1}' },
    updateMask: { paths: ["public", "example"] },
    maxDroppedDeliveries: -1,
  });
}

const newTenant = () => createSubscriber(fixture);
const webhook = (value: object, rest: Init = {}) =>
  ({ ...rest, destination: { case: "webhook", value } }) as Init;
const failureOf = (call: Promise<unknown>) => call.then(() => undefined, weirErrorOf);
const reasonOf = async (call: Promise<unknown>) => (await failureOf(call))?.reason;

describe("a tenant's webhook", () => {
  test("gets the tenant's public events, signed, after a handshake and with an OAuth token", async () => {
    const [a, b] = [await newTenant(), await newTenant()];
    await using issuer = await startTokenEndpoint();
    await using receiver = await startReceiver((_, response) => {
      response.writeHead(204, { "webhook-allowed-origin": "*" }).end();
    });
    const oauth = { tokenUrl: issuer.url, clientId: "a", clientSecret: "secret" };
    const subscription = webhook({ url: receiver.url, handshake: true, oauth });
    const created = await a.subscribe(subscription);
    expect(created.subscription!.name).toBe(a.main);
    const own = await failureOf(
      operator.subscriptions.createSubscription({ subscriptionId: "own", subscription }),
    );
    expect(own?.message).toContain("WEIR_WEBHOOK_ALLOWED_NETWORKS");

    await b.publish(PUBLIC);
    const [, event] = await a.publish(PRIVATE, PUBLIC);
    await expect
      .poll(() => a.list(), SLOWLY)
      .toMatchObject([{ event, eventType: PUBLIC, state: DeliveryState.DELIVERED }]);
    const { body, headers } = receiver.requests.at(-1)!;
    const verified = new Webhook(created.secret).verify(body, headers as never);
    expect(verified).toMatchObject({ type: PUBLIC, tenant: a.id });
    expect(receiver.requests.map(({ method }) => method)).toEqual(["OPTIONS", "POST"]);

    const { secret } = await a.subscriptions.rotateSecret({ name: "subscriptions/main" });
    await a.subscriptions.testSubscription({ name: a.main, eventType: PUBLIC });
    const sent = receiver.requests.at(-1)!;
    expect(new Webhook(secret).verify(sent.body, sent.headers as never)).toMatchObject({ tenant: a.id });
  });

  test("does not get the producer's trace context, nor does its preview", async () => {
    const a = await newTenant();
    await using receiver = await startReceiver();
    await a.subscribe(webhook({ url: receiver.url }));
    const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    const event = toMessage(sketch({ type: PUBLIC, tenant: a.id }));
    const { receipt } = await operator.ingest.createEvent({ event }, { headers: { traceparent } });
    await expect.poll(() => receiver.requests, SLOWLY).toHaveLength(1);

    const preview = async ({ subscriptions }: Clients) =>
      (await subscriptions.previewWebhook({ event: receipt!.name })).headers;
    expect(await preview(operator)).toMatchObject({ traceparent });
    expect(await preview(a)).not.toHaveProperty("traceparent");
    expect(receiver.requests[0]!.headers).not.toHaveProperty("traceparent");
  });

  test("is named with its tenant in notices, counts attempts, and stays out of the gauges", async () => {
    const a = await newTenant();
    await using receiver = await startReceiver(() => 410);
    await a.subscribe(webhook({ url: receiver.url }));
    await a.publish(PUBLIC);
    const filter = `type = "weir.subscription.disabled" subject = "${a.main}"`;
    const search = async () => (await operator.search.searchEvents({ filter })).events;
    await expect.poll(search, SLOWLY).toHaveLength(1);
    const { cloudEvent } = (await operator.search.getEvent({ name: (await search())[0]!.name })).event!;
    expect(JSON.parse(cloudEvent!.data.value as string)).toMatchObject({
      subscription: a.main,
      tenant: a.id,
    });
    expect(cloudEvent!.attributes).not.toHaveProperty("tenant");

    const stats = async () => (await a.subscriptions.getSubscriptionStats({ name: a.main })).buckets;
    await expect.poll(stats, SLOWLY).toContainEqual(expect.objectContaining({ failed: 1n }));
    const everyone = { name: "tenants/-/subscriptions/-" };
    const { buckets: sums } = await operator.subscriptions.getSubscriptionStats(everyone);
    expect(sums.some(({ failed }) => failed > 0n)).toBe(true);
    await expect(a.subscriptions.getSubscriptionStats(everyone)).rejects.toThrow("invalid_argument");
    const failing = async (parent: string) =>
      (await operator.subscriptions.listSubscriptions({ parent, failing: true })).subscriptions.map(
        ({ name }) => name,
      );
    expect([await failing(""), await failing(a.parent)]).toEqual([[], [a.main]]);
    expect(await failing("tenants/-")).toContain(a.main);

    await fixture.weir.restartServer();
    const metrics = () => fixture.weir.metrics();
    await expect.poll(metrics, SLOWLY).toContain("weir_tenants_subscribed 1\n");
    expect(await metrics()).toContain('weir_subscriptions{state="disabled"} 0\n');
  });

  test("is tested and previewed only with what the tenant sees, even by the operator", async () => {
    const [a, b] = [await newTenant(), await newTenant()];
    await using receiver = await startReceiver();
    await a.subscribe(webhook({ url: receiver.url }, { filter: 'type = "none"' }));
    const [[own, hidden], [foreign]] = [await a.publish(PUBLIC, PRIVATE), await b.publish(PUBLIC)];
    for (const { subscriptions } of [a, operator]) {
      const reasons = async (sample: object) => [
        await reasonOf(subscriptions.testSubscription({ name: a.main, ...sample })),
        await reasonOf(subscriptions.previewWebhook({ parent: a.parent, ...sample })),
      ];
      expect(await reasons({ event: own })).toEqual([undefined, undefined]);
      for (const event of [hidden, foreign])
        expect(await reasons({ event })).toEqual(["EVENT_NOT_FOUND", "EVENT_NOT_FOUND"]);
      expect(await reasons({ eventType: PRIVATE })).toEqual(["EVENT_TYPE_NOT_FOUND", "EVENT_TYPE_NOT_FOUND"]);
    }
    expect(receiver.requests).toHaveLength(2);
    const template = { format: WebhookFormat.TEMPLATE, template: '"${offset}"' };
    expect(await reasonOf(a.subscriptions.previewWebhook({ webhook: template }))).toBe("INVALID_REQUEST");
  });

  test("cannot use hidden fields, and has lower limits than the operator's", async () => {
    const a = await newTenant();
    await using receiver = await startReceiver();
    const { url } = receiver;
    const template = (text: string) =>
      webhook({ url, format: WebhookFormat.TEMPLATE, template: `"${text}"` });
    await a.subscribe(webhook({ url }));
    for (const [subscription, problem] of [
      [webhook({ url }, { filter: 'principal = "alice"' }), "principal"],
      [webhook({ url }, { filter: "a b c d e f g h NOT data.i = 1" }), "At most 8 conditions"],
      [webhook({ url }, { retry: { delays: Array.from({ length: 21 }, () => millis(1)) } }), "At most 20"],
      [webhook({ url, timeout: millis(31_000) }), "at most 30 s"],
      [webhook({ url, maxInFlight: 101 }), "at most 100"],
      [template("${partition}"), "partition"],
      [template("${data}".repeat(101)), "At most 100 placeholders"],
    ] as const) {
      expect((await failureOf(a.subscribe(subscription, "other")))?.message).toContain(problem);
      const update = { subscription: { ...subscription, name: a.main } as Init };
      expect((await failureOf(operator.subscriptions.updateSubscription(update)))?.message).toContain(
        problem,
      );
    }
  });
});

describe("tenants", () => {
  test("have their own ids and listings, and a limit", async () => {
    const [a, b] = [await newTenant(), await newTenant()];
    await operator.tenants.updateTenant({
      tenant: { name: a.parent, limits: { subscriptions: 2 } },
      updateMask: { paths: ["limits"] },
    });
    await operator.subscriptions.createSubscription({
      parent: b.parent,
      subscriptionId: "main",
      subscription: PULL,
    });
    await a.subscribe();
    expect(await reasonOf(a.subscribe())).toBe("SUBSCRIPTION_EXISTS");
    const racing = await Promise.all(["x", "y", "z"].map((id) => reasonOf(a.subscribe(PULL, id))));
    expect(racing.filter((reason) => reason === "TENANT_LIMIT")).toHaveLength(2);

    for (const parent of ["", a.parent, "tenants/-"])
      expect(await a.subscriptions.listSubscriptions({ parent, pageSize: 1 })).toMatchObject({
        subscriptions: [{ name: a.main }],
        totalSize: 2,
      });
    const { nextPageToken: pageToken } = await a.subscriptions.listSubscriptions({ pageSize: 1 });
    expect((await a.subscriptions.listSubscriptions({ pageToken })).subscriptions).toHaveLength(1);
    expect(await reasonOf(b.subscriptions.listSubscriptions({ pageToken }))).toBe("INVALID_PAGE_TOKEN");
    const count = async ({ subscriptions }: Clients, parent: string) =>
      (await subscriptions.listSubscriptions({ parent, query: a.id })).totalSize;
    expect([await count(operator, "tenants/-"), await count(operator, ""), await count(a, "")]).toEqual([
      2, 0, 0,
    ]);

    await a.publish(PUBLIC);
    for (const [parent, isListed] of [
      ["subscriptions/-", false],
      [`${b.parent}/subscriptions/-`, false],
      [`${a.parent}/subscriptions/-`, true],
      ["tenants/-/subscriptions/-", true],
    ] as const) {
      const { deliveries } = await operator.deliveries.listDeliveries({ parent });
      expect([parent, deliveries.some(({ name }) => name.startsWith(a.main))]).toEqual([parent, isListed]);
    }
  });

  test("cannot tell each other's resources from missing ones", async () => {
    const [a, b] = [await newTenant(), await newTenant()];
    await Promise.all([a.subscribe(), b.subscribe()]);
    await b.publish(PUBLIC, PUBLIC);
    const [pulled] = (await b.deliveries.pullDeliveries({ subscription: b.main })).deliveries;
    const start = { since: SINCE, mode: RecoveryMode.FAILED, dryRun: false };
    const { recovery } = await b.deliveries.recoverDeliveries({ subscription: b.main, ...start });
    const calls = (parent: string) => {
      const [name, delivery, recoveryName] = [b.main, pulled!.name, recovery!.name].map((each) =>
        each.replace(b.parent, parent),
      ) as [string, string, string];
      return [
        () => a.subscriptions.createSubscription({ parent, subscriptionId: "main", subscription: PULL }),
        () => a.subscriptions.listSubscriptions({ parent }),
        () => a.subscriptions.updateSubscription({ subscription: { name, description: "mine" } }),
        ...(
          [
            "getSubscription",
            "getSubscriptionStats",
            "deleteSubscription",
            "pauseSubscription",
            "resumeSubscription",
            "rotateSecret",
            "testSubscription",
          ] as const
        ).map((method) => () => a.subscriptions[method]({ name })),
        ...(["getDelivery", "retryDelivery", "cancelDelivery"] as const).map(
          (method) => () => a.deliveries[method]({ name: delivery }),
        ),
        ...(["getRecovery", "cancelRecovery"] as const).map(
          (method) => () => a.deliveries[method]({ name: recoveryName }),
        ),
        ...(["listDeliveries", "listRecoveries"] as const).map(
          (method) => () => a.deliveries[method]({ parent: name }),
        ),
        ...(["pullDeliveries", "ackDeliveries", "nackDeliveries", "extendLeases"] as const).map(
          (method) => () => a.deliveries[method]({ subscription: name }),
        ),
        () => a.deliveries.recoverDeliveries({ subscription: name, ...start }),
      ];
    };
    const answers = async (parent: string) =>
      (await Array.fromAsync(calls(parent), (call) => failureOf(call()))).map(
        (error) => `${error?.reason} ${error?.message.replace(parent, "")}`,
      );
    const ofOther = await answers(b.parent);
    expect(ofOther).toEqual(await answers("tenants/nobody"));
    for (const answer of ofOther) expect(answer).toMatch(/^\w+_NOT_FOUND /);

    const name = pulled!.name.replace(b.parent, a.parent);
    expect(await reasonOf(a.deliveries.getDelivery({ name }))).toBe("DELIVERY_NOT_FOUND");
    const ackIds = [pulled!.ackId];
    expect(await a.deliveries.ackDeliveries({ subscription: a.main, ackIds })).toMatchObject({
      expiredAckIds: ackIds,
    });
    const parent = "subscriptions/-";
    const { nextPageToken: pageToken } = await b.deliveries.listDeliveries({ parent, pageSize: 1 });
    expect(await reasonOf(a.deliveries.listDeliveries({ parent, pageToken }))).toBe("INVALID_PAGE_TOKEN");
    expect((await a.deliveries.listRecoveries({})).recoveries).toEqual([]);
    expect((await b.deliveries.listRecoveries({})).recoveries).toMatchObject([
      { name: recovery!.name, startedBy: "" },
    ]);
  });

  test("pull events without positions or principals, out of reach of the operator's pull scopes", async () => {
    const a = await newTenant();
    await a.subscribe();
    const [name] = await a.publish(PUBLIC);
    const scope = `deliveries.pull:main deliveries.pull:${a.id}/main`;
    const limited = createClients(fixture.weir.baseUrl, await fixture.weir.token({ scope }));
    expect(await reasonOf(limited.deliveries.pullDeliveries({ subscription: a.main }))).toBe("SCOPE_MISSING");
    const { deliveries } = await a.deliveries.pullDeliveries({ subscription: "subscriptions/main" });
    expect(deliveries).toMatchObject([{ event: { name, principal: "" } }]);
    expect(deliveries[0]!.event!.position).toBeUndefined();
  });
});

describe("a tenant's recovery", () => {
  test("backfills only what the tenant sees, over several steps", async () => {
    const [a, b] = [await newTenant(), await newTenant()];
    await b.publish(PUBLIC);
    await a.publish(PRIVATE);
    for (let batch = 0; batch < 5; batch += 1) await a.publish(...Array.from({ length: 201 }, () => PUBLIC));
    await a.subscribe();
    const request = { subscription: a.main, since: SINCE, mode: RecoveryMode.MISSING };
    const { recovery } = await a.deliveries.recoverDeliveries({ ...request, dryRun: false });
    await expect
      .poll(async () => (await a.deliveries.getRecovery({ name: recovery!.name })).recovery, SLOWLY)
      .toMatchObject({ state: RecoveryState.COMPLETED, counts: { created: 1_005n } });
    const { subscription } = await a.subscriptions.getSubscription({ name: a.main });
    expect(subscription!.health!.backlog).toBe(1_005n);
  });

  test("and its retries and listings leave out a type that has become private", async () => {
    const a = await newTenant();
    const type = `com.example.${a.id}`;
    await describeType(type, true);
    await using receiver = await startReceiver(() => 400);
    await a.subscribe(webhook({ url: receiver.url }));
    const [event] = await a.publish(type, PUBLIC);
    await expect.poll(() => a.list(DeliveryState.FAILED), SLOWLY).toHaveLength(2);
    const { name } = (await a.list()).find(({ eventType }) => eventType === type)!;
    await describeType(type, false);

    expect(await a.list()).toMatchObject([{ eventType: PUBLIC }]);
    expect((await a.deliveries.listDeliveries({ parent: a.main, event: event! })).deliveries).toEqual([]);
    expect((await a.subscriptions.getSubscription({ name: a.main })).subscription!.health!.failed).toBe(1n);
    expect(await reasonOf(a.deliveries.retryDelivery({ name }))).toBe("DELIVERY_NOT_FOUND");
    expect(await reasonOf(operator.deliveries.retryDelivery({ name }))).toBe("TYPE_NOT_PUBLIC");
    for (const mode of [RecoveryMode.FAILED, RecoveryMode.ALL]) {
      const { recovery } = await operator.deliveries.recoverDeliveries({
        subscription: a.main,
        since: SINCE,
        mode,
      });
      expect(recovery!.counts!.retried).toBe(1n);
    }
  });

  test("is rejected while the tenant has too many running", async () => {
    const a = await newTenant();
    for (const id of ["x", "y", "z"]) await a.subscribe(PULL, id);
    // No recovery can end while this lock is held.
    await using pool = openPool(fixture.weir.databaseUrl, 1);
    const blocker = await pool.connect();
    using _ = { [Symbol.dispose]: () => blocker.release(true) };
    await blocker.query("begin; lock table delivery.recovery_item");
    const start = (id: string) =>
      a.deliveries.recoverDeliveries({
        subscription: `subscriptions/${id}`,
        since: SINCE,
        mode: RecoveryMode.FAILED,
        dryRun: false,
      });
    const reasons = await Promise.all(["x", "y", "z"].map((id) => reasonOf(start(id))));
    expect(reasons.filter(Boolean)).toEqual(["TENANT_LIMIT"]);
    const subscription = `subscriptions/${["x", "y", "z"][reasons.indexOf("TENANT_LIMIT")]}`;
    const cancel = a.deliveries.cancelDeliveries({ subscription, all: true, dryRun: false });
    expect(await reasonOf(cancel)).toBe("TENANT_LIMIT");
  });
});

test("the CLI works with a tenant's token, and with --tenant for the operator", async () => {
  const a = await newTenant();
  const operatorToken = await fixture.weir.token();
  const weir = async (token: string, words: string) => {
    vi.stubEnv("WEIR_URL", fixture.weir.baseUrl).stubEnv("WEIR_TOKEN", token);
    const { stdout, stderr } = await runInProcess(words.split(" ")).finally(() => vi.unstubAllEnvs());
    return stdout + stderr;
  };
  expect(await weir(a.token, "subscriptions create main --pull")).toContain(a.main);
  expect(await weir(operatorToken, `subscriptions create x --pull --tenant ${a.id}`)).toContain(
    `${a.parent}/subscriptions/x`,
  );
  expect(await weir(a.token, "subscriptions list")).toMatch(/^main .*\nx /m);
  expect(await weir(operatorToken, "subscriptions list --tenant -")).toMatch(
    new RegExp(`^${a.id} +main `, "m"),
  );
  expect(await weir(operatorToken, `subscriptions get ${a.main} --tenant other`)).toContain(
    "Leave out --tenant",
  );
  await a.publish(PUBLIC);
  expect(await weir(operatorToken, `deliveries list --tenant ${a.id}`)).toContain(`${a.main}/deliveries/`);
  expect(await weir(a.token, "types list")).toMatch(new RegExp(`^${PUBLIC} +- `, "m"));
  expect(await weir(a.token, "where shop none")).not.toContain("event log");
  expect(await weir(a.token, "status")).toContain("weir tenants whoami");
  expect(await weir(a.token, "deliveries pull main --ack")).toContain(`"tenant":"${a.id}"`);
  expect(await weir(operatorToken, `deliveries pull x --ack --tenant ${a.id}`)).toContain(
    `"tenant":"${a.id}"`,
  );
});

test("weir listen forwards a tenant's events with its token", async () => {
  const a = await newTenant();
  await using receiver = await startReceiver();
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: a.token };
  const running = startCommand(["listen", "--forward-to", receiver.url], { cwd: tmpdir(), env });
  onTestFinished(async () => {
    running.kill("SIGINT");
    await running.ended;
  });
  await expect.poll(async () => (await a.subscriptions.listSubscriptions({})).totalSize, SLOWLY).toBe(1);
  const [event] = await a.publish(PUBLIC);
  await expect.poll(() => receiver.eventIds(), SLOWLY).toEqual([event!.split(":")[1]]);
});
