import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { createClients } from "../support/server/clients.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
});
afterAll(() => fixture[Symbol.asyncDispose]());

const TEMPLATE = {
  format: WebhookFormat.TEMPLATE,
  template: '{"text": "Order ${subject}", "amount": "${data.amount}"}',
};
const ORDER = {
  id: "a",
  subject: '"7"',
  datacontenttype: "application/json",
  data: '{"amount": 12345678901234567890}',
};
const RENDERED = '{"text": "Order \\"7\\"", "amount": 12345678901234567890}';

const api = () => fixture.clients.subscriptions;
const errorOf = (call: Promise<unknown>) => call.then(() => expect.unreachable(), weirErrorOf);
const nameOf = ({ source }: TestSubscription, id: string) => `events/${encodeURIComponent(source)}:${id}`;

describe("a template", () => {
  it("is sent filled in and signed, and output beyond the limit fails that delivery alone", async () => {
    await using receiver = await startReceiver();
    const template = JSON.stringify(Array(200).fill("${data.amount}"));
    const big = await fixture.webhook({ url: receiver.url, ...TEMPLATE, template }, { ordered: true });
    await big.publish({ ...ORDER, id: "big", data: JSON.stringify({ amount: "x".repeat(6_000) }) }, ORDER);
    await big.until("a", "DELIVERED");
    expect(await big.until("big", "FAILED")).toMatchObject({
      failureReason: "REJECTED",
      attempts: [{ httpStatus: 0, error: expect.stringContaining("longer than 1048576 bytes") }],
    });

    const hook = await fixture.webhook({ url: receiver.url, ...TEMPLATE });
    await hook.publish(ORDER);
    await hook.until("a", "DELIVERED");
    const { headers, body } = receiver.requests[1]!;
    expect([headers["content-type"], String(body)]).toEqual(["application/json", RENDERED]);
    new Webhook(hook.secret).verify(body, headers as Record<string, string>);
  });

  it("is needed by its format, rejected with another, and dropped by a change of format", async () => {
    const url = `http://${CLOSED_ADDRESS}/`;
    for (const webhook of [
      { format: TEMPLATE.format },
      { template: "{}" },
      { ...TEMPLATE, template: '"${x}"' },
    ])
      expect((await errorOf(fixture.webhook({ url, ...webhook })))!.violations).toMatchObject([
        { field: "subscription.webhook.template" },
      ]);
    const { name } = await fixture.webhook({ url, ...TEMPLATE });
    const { subscription } = await api().updateSubscription({
      subscription: { name, destination: { case: "webhook", value: { format: WebhookFormat.JSON } } },
    });
    expect(subscription!.destination.value).toMatchObject({ format: WebhookFormat.JSON, template: "" });
  });
});

describe("a preview and a test", () => {
  it.each(["STRUCTURED", "JSON", "BINARY", "THIN", "TEMPLATE"] as const)(
    "of a stored event have the body and headers of its delivery in the format %s",
    async (format) => {
      await using receiver = await startReceiver();
      const body = format === "TEMPLATE" ? TEMPLATE : { format: WebhookFormat[format] };
      const webhook = { url: receiver.url, headers: { "X-Key": "hunter2" }, ...body };
      const hook = await fixture.webhook(webhook);
      await hook.publish(ORDER);
      await hook.until("a", "DELIVERED");
      const event = nameOf(hook, "a");
      const preview = await api().previewWebhook({ webhook, event });
      await api().testSubscription({ name: hook.name, event });

      expect(receiver.requests.map((request) => String(request.body))).toEqual([preview.body, preview.body]);
      const [delivered, tested] = receiver.requests.map(({ headers }) => headers);
      const { host: _, connection: __, "content-length": ___, ...sent } = delivered!;
      const hidden = { "x-key": "", "webhook-id": "", "webhook-timestamp": "", "webhook-signature": "" };
      expect(preview.headers).toEqual({ ...sent, ...hidden });
      expect(tested!["webhook-id"]).not.toBe(delivered!["webhook-id"]);
    },
  );

  it("of an event type use its example", async () => {
    const name = "eventTypes/order%2Fplaced";
    const { eventTypes } = createWeirClient({
      baseUrl: fixture.weir.baseUrl,
      token: await fixture.weir.token(),
    });
    await eventTypes.updateEventType({ eventType: { name, example: ORDER.data } });
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url, format: WebhookFormat.JSON });
    await api().testSubscription({ name: hook.name, eventType: "order/placed" });
    const { body } = await api().previewWebhook({ eventType: name });
    for (const text of [body, String(receiver.requests[0]!.body)])
      expect(text).toMatch(
        /"type":"order\/placed".*"subject":"example".*"data":\{"amount": 12345678901234567890\}/,
      );
  });

  it("need events.read for an event, and say which event is not found", async () => {
    const hook = await fixture.webhook({ url: `http://${CLOSED_ADDRESS}/` });
    const token = await fixture.weir.token({ scope: "subscriptions.write" });
    const limited = createClients(fixture.weir.baseUrl, token).subscriptions;
    const event = nameOf(hook, "none");
    for (const [client, sample, reason] of [
      [limited, { event }, "SCOPE_MISSING"],
      [limited, { eventType: "a" }, "SCOPE_MISSING"],
      [api(), { event }, "EVENT_NOT_FOUND"],
      [api(), { event: nameOf(hook, "%00") }, "EVENT_NOT_FOUND"],
      [api(), { event: "none" }, "INVALID_NAME"],
      [api(), { eventType: "undescribed" }, "EVENT_TYPE_NOT_FOUND"],
      [api(), { event, eventType: "a" }, "INVALID_REQUEST"],
    ] as const) {
      expect(await errorOf(client.previewWebhook(sample))).toMatchObject({ reason });
      expect(await errorOf(client.testSubscription({ name: hook.name, ...sample }))).toMatchObject({
        reason,
      });
    }
    expect((await limited.previewWebhook({})).body).toContain("weir.subscription.test");
  });
});
