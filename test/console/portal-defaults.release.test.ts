import { createHmac } from "node:crypto";
import { expect, it } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { EVENT_TYPES } from "../../examples/demo/event-types.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { button, expectText } from "../support/console/admin.ts";
import { PLACED, reviewPortal, usePortal } from "./portal.ts";

const { operator, openPortal } = await usePortal({
  WEIR_TENANT_WEBHOOK_DEFAULTS: JSON.stringify({
    format: "WEBHOOK_FORMAT_BINARY",
    extra_signature: { scheme: { provider: "PROVIDER_CUSTOM", header: "X-Acme-Signature" } },
    event_headers: { "X-Acme-Event": "${type}" },
    user_agent: "Acme-Webhooks/1.0",
  }),
});

const CODE = { name: "Code that verifies a request" };

it("describes the operator's defaults, and a new endpoint gets them", async () => {
  await using receiver = await startReceiver();
  const page = await openPortal("initech", "reference");
  await expectText(page, "whose body is the event's data");
  expect(await page.getByRole("group", CODE).textContent()).toMatch(/"X-Acme-Signature"[^]*"ce-type"/);
  await reviewPortal(page, "defaults-guide");

  await page.getByRole("link", { name: PLACED }).click();
  await expect
    .poll(() => page.getByRole("group", { name: "Request body" }).textContent())
    .not.toContain("specversion");
  await page.getByRole("link", { name: "Add endpoint" }).click();
  await page.getByLabel("Endpoint URL").fill(receiver.url);
  await button(page, "Add endpoint").click();
  const secret = await page.getByRole("group", { name: "Signing secret" }).textContent();
  expect(await page.getByRole("group", CODE).textContent()).toContain('"X-Acme-Signature"');
  await button(page, "I have saved it").click();
  await button(page, "Send example").click();
  await button(page, "Send").click();
  await expectText(page.getByRole("dialog"), "HTTP 200");
  const { headers, body } = receiver.requests[0]!;
  expect(JSON.parse(body.toString())).toEqual(EVENT_TYPES[PLACED]!.example);
  expect(headers).toMatchObject({
    "x-acme-signature": createHmac("sha256", secret!).update(body).digest("hex"),
    "x-acme-event": PLACED,
    "user-agent": "Acme-Webhooks/1.0",
  });
});

it("shows the whole event as the example for a queue, which has no format", async () => {
  const page = await openPortal("umbrella");
  await button(page, "Add endpoint").click();
  await page.getByRole("radio", { name: "Amazon SQS" }).check();
  await expect
    .poll(() => page.getByRole("group", { name: "Request body" }).textContent())
    .toContain("specversion");
});

it("shows the code for an endpoint's own settings, and keeps them through an edit", async () => {
  await using receiver = await startReceiver();
  const { subscriptions } = operator();
  const value = {
    url: receiver.url,
    format: WebhookFormat.THIN,
    extraSignature: { scheme: { provider: Provider.GITHUB }, secret: "old sender" },
    eventHeaders: { "X-Subject": "${subject}" },
    userAgent: "Old/1",
    maxInFlight: 3,
  };
  const { subscription } = await subscriptions.createSubscription({
    parent: "tenants/hooli",
    subscriptionId: "old",
    subscription: { destination: { case: "webhook", value } },
  });
  const { name, destination } = subscription!;
  const page = await openPortal("hooli", `endpoint?name=${name}`);
  await page.getByText("How to verify its requests").click();
  await button(page, "Python").click();
  expect(await page.getByRole("group", CODE).textContent()).toMatch(/flask[^]*"X-Hub-Signature-256"/);
  await reviewPortal(page, "verify");

  await page.getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Name", { exact: true }).fill("Renamed");
  await button(page, "Save changes").click();
  await expectText(page, "Endpoint saved.");
  expect((await subscriptions.getSubscription({ name })).subscription).toMatchObject({
    description: "Renamed",
    destination,
  });
  await subscriptions.testSubscription({ name });
  const { headers, body } = receiver.requests[0]!;
  expect(headers["x-hub-signature-256"]).toBe(
    `sha256=${createHmac("sha256", "old sender").update(body).digest("hex")}`,
  );
});
