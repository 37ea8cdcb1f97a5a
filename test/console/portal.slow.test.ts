import { type Page } from "playwright-core";
import { Webhook } from "standardwebhooks";
import { describe, expect, it } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { EVENT_TYPES } from "../../examples/demo/event-types.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { button, confirm, expectText, review, rows } from "../support/console/admin.ts";
import { CAPTURED, PLACED, reviewPortal, usePortal } from "./portal.ts";
import { HOSTILE_HTML } from "../support/console/fixture.ts";
import { sql } from "../support/server/poison.ts";

const { SITE, suite, operator, openPortal, send, addEndpoint, countOf } = await usePortal();

function verified(receiver: Receiver, secret: string | null): unknown {
  const { body, headers } = receiver.requests.at(-1)!;
  return new Webhook(secret!).verify(body, headers as Record<string, string>);
}

const openSection = (page: Page, name: string) =>
  page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name }).click();
const secretOf = (page: Page) => page.getByRole("group", { name: "Signing secret" }).textContent();

describe("a tenant", () => {
  it("is told that a link has two values for a parameter", async () => {
    await expectText(
      await openPortal("initech", "events?from=all&from=now-1h"),
      "more than one value for “from”",
    );
  });

  it("adds an endpoint, gets a verified example, then edits, rotates, pauses and deletes it", async () => {
    await using receiver = await startReceiver();
    const page = await openPortal("initech");
    await expectText(page, "No endpoints yet");
    expect([await page.title(), new URL(page.url()).hash]).toEqual(["Endpoints · Acme", ""]);
    await reviewPortal(page, "empty");
    await button(page, "Add endpoint").press("Enter");
    await page.getByLabel("Endpoint URL").fill("javascript:alert(3)");
    await page.getByLabel("Name", { exact: true }).fill("Production");
    await page.getByLabel("All events").press("Space");
    await button(page, "Add endpoint").click();
    await expectText(page, "Choose at least one event type.");
    await page.getByLabel("com.acme.payment.*").check();
    await page.getByLabel(PLACED).check();
    await button(page, "Add endpoint").click();
    await expect.poll(() => page.getByLabel("Endpoint URL").getAttribute("aria-invalid")).toBe("true");
    await reviewPortal(page, "form");
    await page.getByLabel("Name", { exact: true }).fill("Live");
    expect(await page.getByLabel("Endpoint URL").getAttribute("aria-invalid")).toBe("true");
    await page.getByLabel("Endpoint URL").fill(receiver.url);
    await expect.poll(() => page.getByLabel("Endpoint URL").getAttribute("aria-invalid")).toBe("false");
    expect(await page.getByRole("alert").count()).toBe(0);
    await page.keyboard.press("Enter");
    const secret = await secretOf(page);
    await reviewPortal(page, "secret");
    await button(page, "I have saved it").click();

    await button(page, "Send example").click();
    await page.getByLabel("Event type").selectOption(CAPTURED);
    await button(page, "Send").click();
    await expectText(page.getByRole("dialog"), "HTTP 200");
    await reviewPortal(page, "example");
    expect(verified(receiver, secret)).toMatchObject({
      type: CAPTURED,
      data: EVENT_TYPES[CAPTURED]!.example,
    });
    expect(await page.content()).not.toContain(secret);
    await button(page, "Done").click();

    await page.getByRole("link", { name: "Edit" }).click();
    await page.getByLabel("com.acme.payment.failed").uncheck();
    await page.getByText("Advanced:").click();
    await page.getByLabel("Only events that match").fill("data.total > 100");
    await button(page, "Save changes").click();
    await button(page, "Pause").click();
    await expectText(page, "This endpoint is paused.");
    const { subscriptions } = await operator().subscriptions.listSubscriptions({ parent: "tenants/initech" });
    expect(subscriptions).toMatchObject([
      {
        filter: `(type = "${PLACED}" OR type = "${CAPTURED}") AND data.total > 100`,
        retry: { retryAllStatuses: true },
        destination: { value: { format: WebhookFormat.JSON } },
      },
    ]);

    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Rotate signing key…" }).click();
    await confirm(page, "rotate", "Rotate key");
    expect(await secretOf(page)).not.toBe(secret);
    await button(page, "I have saved it").click();
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Delete…" }).click();
    await confirm(page, "delete", "Delete endpoint");
    await expectText(page, "No endpoints yet");
  });

  it("posts to a chat tool from a ready template, and the URL stays secret", async () => {
    await using receiver = await startReceiver();
    const page = await openPortal("umbrella", `reference?type=${PLACED}`);
    await expectText(page, "One entry for each line of the order.");
    await reviewPortal(page, "reference");
    expect(await page.content()).not.toContain("com.acme.page.viewed");
    await page.getByRole("link", { name: "Receiving events" }).click();
    await reviewPortal(page, "guide");
    await page.goBack();
    await page.getByRole("link", { name: "Add endpoint" }).click();
    await page.getByRole("radio", { name: "Slack" }).check();
    await page.getByLabel("Endpoint URL").fill(`${receiver.url}/T0/B0/credential`);
    await expectText(page.getByRole("group", { name: "Request body" }), `"${PLACED}: `);
    await reviewPortal(page, "chat");
    await button(page, "Add endpoint").click();
    await expectText(page, "No deliveries yet");
    expect(await page.content()).not.toContain("B0/credential");
    await send("umbrella", PLACED, "chat-1");
    await expect.poll(() => receiver.requests[0]?.body.toString()).toContain(`"${PLACED}: orders/chat-1"`);
  });

  it("hides a URL that seems to contain a token, unless the tenant chooses to show it", async () => {
    await using receiver = await startReceiver();
    const page = await openPortal("umbrella", `reference?type=${PLACED}`);
    await page.getByRole("link", { name: "Add endpoint" }).click();
    const isSecret = page.getByLabel("The URL is a credential");
    await page.getByLabel("Endpoint URL").fill(`${receiver.url}?country_code=DE`);
    expect(await isSecret.isChecked()).toBe(false);
    await page.getByLabel("Endpoint URL").fill(`${receiver.url}?key=orders`);
    await expect.poll(() => isSecret.isChecked()).toBe(true);
    await isSecret.uncheck();
    await button(page, "Add endpoint").click();
    await button(page, "I have saved it").click();
    await expectText(page, "No deliveries yet");
    await expectText(page, "?key=orders");
  });

  it("reads a failed delivery's request and response, retries it, and resends the rest", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(400).end(HOSTILE_HTML),
    );
    const name = await addEndpoint("hooli", "Production", receiver.url);
    await addEndpoint("hooli", "Accounting", receiver.url, `type = "${CAPTURED}"`);
    await send("hooli", PLACED, "1041", "1042", "1043");
    await countOf(name, DeliveryState.FAILED).toBe(3);
    const page = await openPortal("hooli");
    await expect.poll(() => rows(page, "Endpoints").count()).toBe(2);
    await reviewPortal(page, "endpoints");
    await openSection(page, "Deliveries");
    await expect.poll(() => rows(page, "Deliveries").count()).toBe(3);
    await reviewPortal(page, "deliveries");
    await page.getByRole("link", { name: "1042" }).click();
    await expectText(page.getByRole("group", { name: "Response body" }), HOSTILE_HTML);
    await expectText(page.getByRole("group", { name: "Request body" }), "12345678901234567890");
    await reviewPortal(page, "delivery");

    receiver.respond = () => 200;
    await button(page, "Retry now").click();
    await expectText(page, "HTTP 200");
    await page.getByRole("link", { name: "Production" }).click();
    await button(page, "Send missed…").waitFor();
    await reviewPortal(page, "endpoint");
    await button(page, "Send missed…").click();
    await button(page, "Review plan").click();
    await expectText(page, "We will resend 2 failed deliveries.");
    await reviewPortal(page, "resend");
    await button(page, "Send").click();
    await countOf(name, DeliveryState.DELIVERED).toBe(3);

    receiver.respond = () => 401;
    await send("hooli", PLACED, "1044");
    await countOf(name, DeliveryState.FAILED).toBe(1);
    const tenant = await suite.open("tenants?name=tenants/hooli");
    await tenant.getByRole("heading", { name: "Limits" }).waitFor();
    await tenant.getByRole("link", { name: "1 failing" }).waitFor();
    receiver.respond = () => 200;
    await page.reload();
    await expectText(page, "The endpoint returned 401");
    expect(await button(page, "Retry now").count()).toBe(0);
    await button(page, "Send failed…").click();
    await expectText(page, "We will resend 1 failed delivery.");
    await reviewPortal(page, "send-failed");
    await button(page, "Send").click();
    await countOf(name, DeliveryState.DELIVERED).toBe(4);
  });

  it("finds its own events, follows them live, and learns where one went", async () => {
    await using receiver = await startReceiver();
    await addEndpoint("globex", "Production", receiver.url);
    await addEndpoint("globex", "Accounting", receiver.url, `type = "${CAPTURED}"`);
    await addEndpoint("globex", "Large", receiver.url, "data.total > 500");
    await send("globex", PLACED, "2041", "2042", "2043");
    await send("globex", "com.acme.page.viewed", "private");
    await send("someone-else", PLACED, "foreign");
    await addEndpoint("globex", "Staging", receiver.url);
    const page = await openPortal("globex", "events");
    await expectText(page, "3 events");
    await reviewPortal(page, "events");
    await page.getByLabel("Search events").fill("orders/2042");
    await page.keyboard.press("Enter");
    await expectText(page, /^1 event$/);
    await page.getByText("orders/2042").click();
    await expectText(page, "Delivered to Production");
    await expectText(page, "The endpoint does not receive this event type.");
    await expectText(page, "The endpoint was added after this event.");
    await expectText(page, "The filter requires data.total > 500, but data.total is the number 119.99.");
    await reviewPortal(page, "event");

    await openSection(page, "Events");
    await page.getByRole("switch", { name: "Live" }).click();
    await expectText(page, "Connected");
    await send("globex", CAPTURED, "2044");
    await expectText(page, "orders/2044");
    await reviewPortal(page, "live");
  });
});

describe("what happened to a tenant's deliveries", () => {
  it("includes how many were cancelled because their type is no longer offered", async () => {
    const type = "com.acme.trial.ended";
    const eventType = { name: `eventTypes/${type}`, public: true };
    await operator().eventTypes.updateEventType({ eventType });
    const name = await addEndpoint("withdrawn", "Everything", `${SITE}/hook`);
    await operator().subscriptions.pauseSubscription({ name });
    await addEndpoint("withdrawn", "Trials", `${SITE}/hook`, `type = "${type}" id = none`);
    await send("withdrawn", type, "trial-1", "trial-2");
    const { portalUrl } = await operator().tenants.createTenantToken({ parent: "tenants/withdrawn" });
    const page = await suite.visit(portalUrl, SITE, { pollsOften: true });
    await expectText(rows(page, "Endpoints").last(), "Active");

    await operator().eventTypes.deleteEventType({ name: eventType.name, maxDroppedDeliveries: 2 });
    await expectText(rows(page, "Endpoints").last(), "Receives nothing");
    const notice = /no longer offer an event type, so we cancelled 2 deliveries/;
    await expectText(page, notice);
    await countOf(name, DeliveryState.CANCELLED).toBe(2);
    await rows(page, "Endpoints").getByRole("link", { name: "Everything" }).click();
    await expectText(page, "No deliveries to show");
    await expectText(page, notice);
    expect(await page.getByRole("main").textContent()).not.toMatch(/trial|We keep its events/);
    await reviewPortal(page, "withdrawn");
    await openSection(page, "Deliveries");
    await expectText(page, notice);
  });

  it("includes a discard, which keeps to its plan and can be undone", async () => {
    const name = await addEndpoint("discards", "Production", `${SITE}/hook`);
    await operator().subscriptions.pauseSubscription({ name });
    await send("discards", PLACED, "discarded-1", "discarded-2");
    const page = await openPortal("discards", `endpoint?name=${name}`);
    await button(page, "Discard waiting…").click();
    await button(page, "Review plan").click();
    await expectText(page, "We will discard 2 waiting deliveries.");
    await send("discards", PLACED, "stopped");
    await confirm(page, "discard", "Discard");
    await expectText(page, "Discarded 2 deliveries");

    const waiting = await operator().deliveries.listDeliveries({
      parent: name,
      state: DeliveryState.PENDING,
    });
    await operator().deliveries.cancelDelivery({ name: waiting.deliveries[0]!.name });
    await button(page, "Undo…").click();
    await expectText(page, "We will send 2 discarded deliveries.");
    await reviewPortal(page, "undo-discard");
    await button(page, "Send").click();
    await countOf(name, DeliveryState.PENDING).toBe(2);
    await countOf(name, DeliveryState.CANCELLED).toBe(1);
  });

  it("includes a discard although the browser's clock is ahead", async () => {
    const name = await addEndpoint("ahead", "Production", `${SITE}/hook`);
    await operator().subscriptions.pauseSubscription({ name });
    await send("ahead", PLACED, "ahead-1");
    const page = await openPortal("ahead", `endpoint?name=${name}`);
    await page.clock.setSystemTime(Date.now() + 30 * 60_000);
    await button(page, "Discard waiting…").click();
    await button(page, "Review plan").click();
    await expectText(page, "We will discard 1 waiting delivery.");
    await confirm(page, "discard", "Discard");
    await expectText(page, "Discarded 1 delivery");
    await button(page, "Undo…").waitFor();
  });

  it("includes the header that must be entered again, and nothing is said to be sent", async () => {
    const name = await addEndpoint("moved", "Production", `${SITE}/hook`);
    const update = (value: { url?: string; headers?: Record<string, string> }, path: string) =>
      operator().subscriptions.updateSubscription({
        subscription: { name, destination: { case: "webhook", value } },
        updateMask: { paths: [path] },
      });
    await update({ headers: { "X-API-Key": "secret" } }, "webhook.headers");
    await using newHost = await startReceiver();
    await update({ url: newHost.url }, "webhook.url");
    await send("moved", PLACED, "waits");
    const page = await openPortal("moved", `endpoint?name=${name}`);
    await button(page, "Send missed…").click();
    await button(page, "Review plan").click();
    const dialog = page.getByRole("dialog");
    await expectText(dialog, "We have not given up");
    expect(await dialog.textContent()).toMatch(/Nothing is sent.*X-API-Key/);
    expect(await dialog.textContent()).not.toContain("will be sent now");
    expect(await button(dialog, "Send").isDisabled()).toBe(true);
    await reviewPortal(page, "missing-header");
  });

  it("includes since when they are late, in the tenant's time zone", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(429, { "retry-after": "600" }).end(),
    );
    const name = await addEndpoint("throttled", "Production", receiver.url);
    await send("throttled", PLACED, "late");
    await countOf(name, DeliveryState.RETRYING).toBe(1);
    const back = (column: string) => `${column} = ${column} - interval '1 day'`;
    await sql(
      suite.weir,
      `update delivery.delivery set ${["created_at", "queued_at", "stored_at"].map(back).join()} where event_id = 'late';
      update delivery.subscription set ${["created_at", "updated_at"].map(back).join()} where tenant = 'throttled'`,
    );
    const page = await openPortal("throttled", `endpoint?name=${name}`);
    expect(await page.getByText("has been late since").textContent()).toMatch(
      /late since \d{4}-\d\d-\d\d \d\d:\d\d:\d\d\./,
    );
  });
});

it("an operator finds a tenant, its subscription and its events, and opens its portal", async () => {
  await using receiver = await startReceiver();
  const name = await addEndpoint("stark", "Production", receiver.url);
  await send("stark", PLACED, "3041");
  await send("wayne", PLACED, "3042");
  await countOf(name, DeliveryState.DELIVERED).toBe(1);
  const page = await suite.open("tenants");
  await page.getByRole("link", { name: "stark" }).waitFor();
  await review(page, "tenants");
  await page.getByRole("link", { name: "stark" }).click();
  await button(page, "Edit").click();
  await page.getByLabel("Display name").fill("Stark Industries");
  await page.getByLabel("Subscriptions", { exact: true }).fill("10001");
  await button(page, "Save changes").click();
  await expectText(page.getByRole("alert"), "Must be from 0 to 10000");
  await page.getByLabel("Subscriptions", { exact: true }).fill("1");
  await expect.poll(() => page.getByRole("alert").count()).toBe(0);
  await button(page, "Save changes").click();
  const opened = page.context().waitForEvent("page");
  await button(page, "Open portal").click();
  const portal = await opened;
  await expectText(portal, "Stark Industries");
  await expect
    .poll(() => button(portal, "Add endpoint").getAttribute("aria-description"))
    .toContain("1 endpoint");
  await portal.close();
  await expectText(page, "Opened from the console");
  await review(page, "tenant");

  await page.getByRole("link", { name: "Subscriptions (1)" }).click();
  await page.getByRole("link", { name: "stark/production" }).click();
  await rows(page, "Deliveries").getByRole("link").click();
  await page.getByRole("link", { name: "3041" }).click();
  await expectText(page, "Delivered to stark/production");
  await page.getByRole("main").getByRole("link", { name: "Events", exact: true }).click();
  await button(page, "Tenant: Any tenant").click();
  await page.getByLabel("Tenant ID").fill("wayne");
  await review(page, "tenant-filter");
  await page.keyboard.press("Enter");
  await expectText(page, /^1 event$/);
  await expectText(page, "orders/3042");
});
