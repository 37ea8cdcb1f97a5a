import { test } from "vitest";

import { runCli } from "../support/cli/status.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { AS_WATCHED, createApplication, record } from "../support/outbox/application.ts";

const patiently = { timeout: 200_000, interval: 1_000 };
const long = { timeout: 600_000, concurrent: true };

test(
  "a real failure is announced without what the receiver said, and so is its end",
  long,
  async ({ expect }) => {
    await using fixture = await startDeliveryFixture();
    await using alerts = await startReceiver();
    await using endpoint = await startReceiver(
      (_, response) => void response.writeHead(410).end("private words"),
    );
    await runCli(fixture.weir, "alerts", "add", alerts.url);
    const orders = await fixture.webhook({ url: endpoint.url });
    await orders.publish("one");
    const received = () => alerts.requests.slice(1).map(({ body }) => JSON.parse(String(body)));

    const data = { code: "SUBSCRIPTION_DISABLED", resource: orders.name };
    await expect.poll(received, patiently).toMatchObject([{ type: "weir.problem.opened", data }]);
    expect(JSON.stringify(received())).not.toMatch(/private words|127\.0\.0\.1/);
    expect((await fetch(`${fixture.weir.baseUrl}/statusz`)).status).toBe(200);

    await fixture.clients.subscriptions.deleteSubscription({ name: orders.name });
    await expect.poll(received, patiently).toMatchObject([{}, { type: "weir.problem.resolved", data }]);
  },
);

test(
  "/statusz fails while no worker runs, and while the receiver of the alerts rejects them",
  long,
  async ({ expect }) => {
    await using fixture = await startDeliveryFixture({ workers: false });
    const statusOf = async (path: string) => (await fetch(fixture.weir.baseUrl + path)).status;
    await expect.poll(() => statusOf("/statusz"), patiently).toBe(503);
    expect(await statusOf("/readyz")).toBe(200);
    await fixture.weir.startWorker();
    await expect.poll(() => statusOf("/statusz"), patiently).toBe(200);

    await using alerts = await startReceiver(() => 404);
    await using endpoint = await startReceiver(() => 410);
    await runCli(fixture.weir, "alerts", "add", alerts.url);
    await (await fixture.webhook({ url: endpoint.url })).publish("one");
    await expect.poll(() => statusOf("/statusz"), patiently).toBe(503);
    alerts.respond = () => 200;
    await expect.poll(() => statusOf("/statusz"), patiently).toBe(200);
  },
);

test(
  "a poisoned entry is not announced as resolved while its outbox cannot be read",
  long,
  async ({ expect }) => {
    await using shop = await createApplication();
    await using fixture = await startDeliveryFixture({
      env: { WEIR_OUTBOXES: `shop=${shop.relayUrl}`, WEIR_OUTBOX_RETRY_DELAY: "10ms" },
    });
    await using alerts = await startReceiver();
    await runCli(fixture.weir, "alerts", "add", alerts.url);
    const received = () =>
      alerts.requests
        .slice(1)
        .map(({ body }) => JSON.parse(String(body)))
        .map(({ type, data }) => `${type} ${data.code}`);
    const opened = ["weir.problem.opened OUTBOX_POISONED", "weir.problem.opened OUTBOX_NOT_RELAYED"];

    await record(shop.app, { id: "bad", extensions: { ...AS_WATCHED, Bad: [1] } });
    await expect.poll(received, patiently).toContain(opened[0]);
    await shop.owner.query("alter schema weir rename to hidden");
    await expect.poll(received, patiently).toContain(opened[1]);
    await shop.owner.query("alter schema hidden rename to weir");
    await expect.poll(() => received().length, patiently).toBeGreaterThan(2);
    expect(received()).toEqual([...opened, opened[0]]);
  },
);
