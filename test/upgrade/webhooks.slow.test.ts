import { randomBytes } from "node:crypto";
import { Webhook } from "standardwebhooks";
import { expect, it } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { startDeliveryFixture, type TestSubscription } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { createClients } from "../server/clients.ts";
import { startWeir } from "../support/weir.ts";
import { startTokenEndpoint } from "../webhooks/servers.ts";
import { checkOutReleased, RELEASES } from "./released.ts";

it("0.2.0 neither sends nor changes a webhook with settings that it does not know", async () => {
  await using receiver = await startReceiver();
  await using moved = await startReceiver();
  await using issuer = await startTokenEndpoint();
  using released = await checkOutReleased(RELEASES["0.2.0"]);
  const env = {
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
  };
  await using old = await startDeliveryFixture({ root: released.root, env });
  const { databaseUrl, topic, deadLetterTopic } = old.weir;
  const topics = { WEIR_TOPIC_EVENTS: topic, WEIR_TOPIC_DEAD_LETTERS: deadLetterTopic };
  await using current = await startWeir({ databaseUrl, env: { ...env, ...topics } });
  const { subscriptions } = createClients(current.baseUrl, await current.token());
  const update = ({ name }: TestSubscription, value: object, api = subscriptions) =>
    api.updateSubscription({ subscription: { name, destination: { case: "webhook", value } } });

  const changes = [
    { timeout: { seconds: 20n } },
    { format: WebhookFormat.JSON },
    { format: WebhookFormat.TEMPLATE, template: '{"id": "template"}' },
    { secretUrl: true },
    { oauth: { tokenUrl: issuer.url, clientId: "weir", clientSecret: "secret" } },
    { url: moved.url },
  ];
  const hooks: TestSubscription[] = [];
  for (const change of changes) {
    // The old worker holds the subscription when it changes.
    const hook = await old.webhook({ url: receiver.url, headers: { "X-Key": "key" } });
    await hook.publish("before");
    await hook.until("before", "DELIVERED");
    await update(hook, change);
    await hook.publish("after");
    hooks.push(hook);
  }
  const [plain, ...changed] = hooks as [TestSubscription, ...TestSubscription[]];
  await plain.publish("last");
  await plain.until("last", "DELIVERED");
  const oldApi = old.clients.subscriptions;
  for (const hook of changed) {
    const { name } = hook;
    await expect
      .poll(async () => (await oldApi.getSubscription({ name })).subscription!.health!.worker)
      .toBe("");
    expect(await hook.delivery("after")).toMatchObject({ state: DeliveryState.PENDING, attempts: [] });
    const calls = [
      update(hook, { url: moved.url }, oldApi),
      oldApi.testSubscription({ name }),
      oldApi.rotateSecret({ name }),
    ];
    expect(await Promise.all(calls.map((call) => call.catch(weirErrorOf)))).toMatchObject(
      Array(3).fill({ reason: "WRONG_DESTINATION" }),
    );
  }

  await update(changed.at(-1)!, { headers: { "X-Key": "new" } });
  await current.startWorker({ WEIR_WORKER_ROLES: "deliver" });
  for (const hook of changed) {
    const { webhookId } = await hook.until("after", "DELIVERED");
    const { headers, body } = [...receiver.requests, ...moved.requests].find(
      (request) => request.headers["webhook-id"] === webhookId,
    )!;
    new Webhook(hook.secret).verify(body, headers as Record<string, string>);
  }
  expect(moved.requests).toMatchObject([{ headers: { "x-key": "new" } }]);
  expect(receiver.eventIds()).toContain("template");
}, 180_000);
