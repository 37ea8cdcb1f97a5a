import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { eventHash } from "#postgres/schema/keys.ts";

import { type Receiver, type Respond, startReceiver } from "../support/deliveries/receiver.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import {
  button,
  confirm,
  expectNeedsScope,
  expectText,
  goTo,
  review,
  rows,
} from "../support/console/admin.ts";
import { store } from "./events-traffic.ts";
import { HOSTILE_HTML, screenshot, useConsole } from "../support/console/fixture.ts";

const NAME = "subscriptions/billing-sync";
const PATH = `subscriptions?name=${NAME}`;
const HOSTILE_RESPONSE = `${HOSTILE_HTML}<a href="javascript:alert(3)">Details</a>`;

const suite = useConsole({
  serve: true,
  env: { WEIR_SECRET_KEYS: randomBytes(32).toString("base64"), WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8" },
});
let clients: Clients;
let receiver: Receiver;
beforeAll(async () => {
  receiver = await startReceiver();
  if (suite.weir !== undefined) clients = createClients(suite.weir.baseUrl, await suite.weir.token());
});
afterAll(() => receiver[Symbol.asyncDispose]());

const failWith =
  (status: number): Respond =>
  (_, response) =>
    void response.writeHead(status, { "content-type": "text/html" }).end(HOSTILE_RESPONSE);

async function send(source: string, ...ids: readonly string[]): Promise<void> {
  const events = ids.map((id) => toMessage(sketch({ id, source, type: "com.acme.invoice.paid" })));
  await clients.ingest.batchCreateEvents({ events, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
}

const countOf = (state: DeliveryState) =>
  expect.poll(
    async () => (await clients.deliveries.listDeliveries({ parent: NAME, state })).deliveries.length,
  );

describe("subscriptions", () => {
  it("creates one with a preview of matching events, shows its secret once, and keeps its header values in an edit", async () => {
    await send("/billing", "old-1", "old-2", "old-3");
    await send("/shop", "other");
    const page = await suite.open("outboxes");
    await expectText(page, "No outboxes");
    await screenshot(page, "outboxes-empty");
    await goTo(page, "Subscriptions");
    await expectText(page, "No subscriptions yet");
    await screenshot(page, "subscriptions-empty");
    await button(page, "New subscription").click();
    await expectText(page, "4 events in the last 24 hours");
    await page.getByRole("textbox", { name: "Filter" }).fill('source = "/billing"');
    await expectText(page, "3 events in the last 24 hours");
    await page.getByLabel("ID", { exact: true }).fill("billing-sync");
    await page.getByLabel("Description").fill(HOSTILE_HTML);
    await page.getByLabel("Endpoint URL").fill("javascript:alert(3)");
    await button(page, "Add header").click();
    await page.getByLabel("Name of header 1").fill("x-api-key");
    await page.getByLabel("Value of header 1").fill("open sesame");
    await button(page, "Create subscription").click();
    await expect.poll(() => page.getByLabel("Endpoint URL").getAttribute("aria-invalid")).toBe("true");
    await review(page, "subscription-form");

    await page.getByLabel("Endpoint URL").fill(receiver.url);
    await button(page, "Create subscription").click();
    expect(await page.getByRole("group", { name: "Signing secret" }).textContent()).toMatch(/^whsec_/);
    await screenshot(page, "subscription-secret");
    await button(page, "I have saved it").click();
    await expectText(page, "No deliveries yet");
    await button(page, "Settings").click();
    await expectText(page, HOSTILE_HTML);
    await screenshot(page, "subscription-settings");
    expect(await page.content()).not.toMatch(/whsec_|open sesame/);

    await button(page, "Edit").click();
    await page.getByLabel("Retry delays").fill("soon");
    await button(page, "Save changes").click();
    await expectText(page, "such as 30s");
    await page.getByLabel("Retry delays").fill("90s, 2h");
    await page.getByLabel("Maximum age").fill("2d");
    await button(page, "Save changes").click();
    await button(page, "Send test").click();
    await expectText(page.getByRole("dialog"), "HTTP 200");
    expect(receiver.requests.at(-1)?.headers["x-api-key"]).toBe("open sesame");
    const { subscription } = await clients.subscriptions.getSubscription({ name: NAME });
    expect(subscription?.retry?.delays.map(({ seconds }) => seconds)).toEqual([90n, 7200n]);
    expect(subscription?.retry?.maxAge?.seconds).toBe(172_800n);

    await page.keyboard.press("Escape");
    await button(page, "Edit").click();
    await page.getByLabel("Maximum age").fill("0");
    await button(page, "Save changes").click();
    await button(page, "Send test").waitFor();
    const unlimited = await clients.subscriptions.getSubscription({ name: NAME });
    expect(unlimited.subscription!.retry!.maxAge).toBeUndefined();
  });

  it("shows each attempt's response as text, and retries a delivery", async () => {
    await send("/billing", "invoice-1", "invoice-2", "invoice-3");
    await countOf(DeliveryState.DELIVERED).toBe(3);
    receiver.respond = failWith(422);
    await send("/billing", "invoice-4", "invoice-5");
    await countOf(DeliveryState.FAILED).toBe(2);
    receiver.respond = failWith(503);
    await send("/billing", HOSTILE_HTML);
    await countOf(DeliveryState.RETRYING).toBe(1);
    await clients.subscriptions.createSubscription({
      subscriptionId: "search-index",
      subscription: { destination: { case: "pull", value: {} } },
    });

    const page = await suite.open("subscriptions");
    await expectText(rows(page, "Subscriptions").first(), "Failing");
    await review(page, "subscriptions");
    await page.getByLabel("Search subscriptions").fill("INDEX");
    await page.keyboard.press("Enter");
    await expect
      .poll(() => rows(page, "Subscriptions").allTextContents())
      .toEqual([expect.stringContaining("search-index")]);
    await button(page, "Needs attention").click();
    await expectText(page, "No subscription matches");
    await goTo(page, "Overview");
    await expectText(page, /The endpoint returned 503\. .*failed: 2\./);
    await expectText(page.getByRole("link", { name: /^Delivered 3 / }), /\d+ failed attempts/);
    await screenshot(page, "overview-failed-deliveries");
    await page.getByRole("link", { name: "Subscription billing-sync" }).click();
    await expectText(rows(page, "Deliveries"), HOSTILE_HTML);
    await page.getByRole("img", { name: "Response time" }).waitFor();
    await review(page, "subscription");
    const search = page.getByLabel("Find a webhook-id");
    await search.fill(
      String(receiver.requests.find(({ eventId }) => eventId === "invoice-4")?.headers["webhook-id"]),
    );
    await search.press("Enter");
    await expect
      .poll(() => rows(page, "Deliveries").allTextContents())
      .toEqual([expect.stringMatching(/invoice-4.*com.acme.invoice.paid.*HTTP 422/)]);
    await search.fill("");
    await search.press("Enter");
    await button(page, "Retrying").click();
    await expect.poll(() => rows(page, "Deliveries").count()).toBe(1);
    await rows(page, "Deliveries").getByRole("link").click();
    expect(await page.getByRole("group", { name: "Response body" }).textContent()).toBe(HOSTILE_RESPONSE);
    expect(await page.locator("a[href^=javascript]").count()).toBe(0);
    receiver.respond = () => 200;
    await button(page, "Retry now").click();
    await expectText(page, "HTTP 200");
    await button(page, "Send again…").waitFor();
    await review(page, "delivery");
  });

  it("recovers failed deliveries after showing how many there are", async () => {
    const page = await suite.open(PATH);
    await button(page, "Recover…").click();
    await screenshot(page, "subscription-recover");
    await button(page, "Review plan").click();
    await expectText(page.getByRole("dialog"), /^2$/);
    await countOf(DeliveryState.FAILED).toBe(2);
    await confirm(page, "recover", "Start recovery");
    await expectText(rows(page, "Recoveries"), "Completed");
    await screenshot(page, "subscription-recoveries");
    await countOf(DeliveryState.DELIVERED).toBe(6);
  });

  it("says what is failing, who handled it and how the backlog moves, and redoes a group, on a phone", async () => {
    const [{ deliveries }, subscription] = [clients, "subscriptions/search-index"];
    await send("/search", ...Array.from({ length: 7 }, (_, n) => `page-${n}`));
    async function take(consumer: string, consumerVersion: string) {
      const pulled = await deliveries.pullDeliveries({
        subscription,
        consumer,
        consumerVersion,
        maxCount: 1,
      });
      return { subscription, ackIds: pulled.deliveries.map(({ ackId }) => ackId) };
    }
    const duplicate = await take("laptop:4711", "dev");
    await deliveries.ackDeliveries({ ...duplicate, skippedAckIds: duplicate.ackIds });
    await deliveries.nackDeliveries({
      ...(await take("index-1", "3f2a9c1")),
      error: `No page 1 ${HOSTILE_HTML}`,
      delay: { seconds: 3_600n },
    });
    for (const error of [`No page 22 ${HOSTILE_HTML}`, "The index is read-only"])
      await deliveries.rejectDeliveries({ ...(await take("index-1", "3f2a9c1")), error });

    const page = await suite.open(`subscriptions?name=${subscription}&range=1h`, { pollsOften: true });
    const groups = (title: string) => page.getByRole("region", { name: title }).getByRole("listitem");
    await expectText(groups("What is failing").first(), `No page 22 ${HOSTILE_HTML}`);
    await expectText(groups("What is failing").first(), "1 retrying · 1 failed");
    await expectText(page, /^growing by/);
    expect(await page.getByLabel("Time range").inputValue()).toBe("1h");
    await button(page, "Handled by").click();
    await expectText(groups("Handled by").last(), "laptop:4711, version dev, as alice");
    await expectText(groups("Handled by").last(), "The inbox skipped 1 duplicate.");
    await review(page, "subscription-groups");

    await page.setViewportSize({ width: 390, height: 800 });
    await button(page, "By version").click();
    await expectText(groups("Handled by").first(), /^3f2a9c1$/);
    expect(
      await page.evaluate("(main => main.scrollWidth - main.clientWidth)(document.querySelector('main'))"),
    ).toBe(0);
    await screenshot(page, "subscription-handled-phone");
    await button(groups("Handled by").last(), "Send these again…").click();
    await expectText(page.getByRole("dialog"), "A receiver with an inbox skips");
    await screenshot(page, "subscription-resend-phone");
    await page.keyboard.press("Escape");
    await groups("What is failing").first().getByRole("link", { name: "List" }).click();
    await expect.poll(() => rows(page, "Deliveries").count()).toBe(2);
    await button(groups("What is failing").first(), "Retry these…").scrollIntoViewIfNeeded();
    await screenshot(page, "subscription-errors-phone");
    await button(groups("What is failing").first(), "Retry these…").click();
    await confirm(page, "recover", "Start recovery");
    await expectText(rows(page, "Recoveries"), "Completed");
    const due = await deliveries.pullDeliveries({ subscription, maxCount: 100 });
    expect(due.deliveries.filter(({ attempt }) => attempt > 1)).toHaveLength(2);
    await button(page, "Handled by").click();
    await groups("Handled by").last().getByRole("link", { name: "Sample" }).click();
    await expectText(page, "Skipped, because the inbox had already handled this event.");
  });

  it("disables actions that the token does not allow, with the reason", async () => {
    const page = await suite.open(PATH, { scope: "subscriptions.read" });
    for (const name of ["Pause", "Send test", "Recover…", "Edit"])
      await expectNeedsScope(page, name, "subscriptions.write");
    await page.setViewportSize({ width: 390, height: 800 });
    await screenshot(page, "subscription-phone");
  });

  it("rotates the key, and deletes the subscription after showing what that cancels", async () => {
    const page = await suite.open(PATH);
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Rotate signing key…" }).click();
    await confirm(page, "billing-sync", "Rotate key");
    await button(page, "I have saved it").click();
    await button(page, "Send test").click();
    await button(page, "Done").click();
    expect(String(receiver.requests.at(-1)?.headers["webhook-signature"]).split(" ")).toHaveLength(2);

    await button(page, "Pause").click();
    await button(page, "Resume").waitFor();
    await send("/billing", "never-1", "never-2", "never-3");
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Delete…" }).click();
    await expectText(page.getByRole("dialog"), /^3$/);
    await screenshot(page, "subscription-delete");
    await send("/billing", "never-4");
    await confirm(page, "billing-sync", "Delete subscription");
    await expectText(
      page.getByRole("dialog"),
      "would drop 4 unfinished or failed deliveries, so nothing was changed",
    );
    await button(page, "Delete subscription").click();
    await expect.poll(() => rows(page, "Subscriptions").count()).toBe(1);
    await page.goto(`${suite.weir.baseUrl}/console/${PATH}`);
    await expectText(page.getByRole("alert"), "This subscription does not exist.");
    await screenshot(page, "subscription-failing");
  });
});

describe("a subscription that misses events", () => {
  it("is named on the event's page with the reason, as text", async () => {
    const pull = { case: "pull", value: {} } as const;
    for (const [subscriptionId, filter] of [
      ["by-zip", "data.zip = 90210"],
      ["by-note", 'data.note = "gift"'],
      ["by-type", 'type = "com.acme.refund.*"'],
    ] as const)
      await clients.subscriptions.createSubscription({
        subscriptionId,
        subscription: { filter, destination: pull },
      });
    await clients.subscriptions.createSubscription({
      parent: "tenants/gid:%2F%2Fshop%2F1",
      subscriptionId: "all",
      subscription: { destination: pull },
    });
    const data = JSON.stringify({ zip: "90210", note: HOSTILE_HTML });
    const event = toMessage(
      sketch(
        { id: "missed", source: "shop", tenant: "gid://shop/1", datacontenttype: "application/json" },
        data,
      ),
    );
    await clients.ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: 25_000 });

    const page = await suite.open("event?name=events/shop:missed");
    const panel = page.getByRole("region", { name: "Other subscriptions" });
    await expectText(panel, 'data.zip is the text "90210", not a number');
    await expectText(panel, "<script>alert(2)</script>");
    await expectText(panel.getByRole("listitem").filter({ hasText: "gid://shop/1/all" }), "is private");
    await review(page, "event-not-delivered");
    await panel.getByLabel("Find a subscription").fill("by-type");
    await expect.poll(() => panel.getByRole("listitem").count()).toBe(1);

    await sql(
      suite.weir,
      `insert into delivery.unsuccessful select occurred_at, now(), $1, key, 'RETRIES_EXHAUSTED'
       from events.event, delivery.subscription where event.id = 'missed' and subscription.id = 'by-type'`,
      [eventHash({ source: "shop", id: "missed" })],
    );
    await page.reload();
    await expectText(page, "Failed to deliver to by-type");
  });

  it("gets a warning in its form about an unknown type, and about a number that recent events have as text", async () => {
    const event = toMessage(
      sketch({ source: "/go", datacontenttype: "application/json" }, '{"cents":"250"}'),
    );
    await clients.ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
    const page = await suite.open("subscriptions?new=1");
    await page.getByRole("textbox", { name: "Filter" }).fill('type = "com.acme.invoice.payed"');
    await expectText(page, 'No known event type matches "com.acme.invoice.payed".');
    await review(page, "subscription-unknown-type");
    await page.getByRole("textbox", { name: "Filter" }).clear();
    await page.getByRole("textbox", { name: "Filter" }).fill("data.cents > 100");
    await expectText(page, "This filter reads them: number(data.cents) > 100");
    await page.getByRole("textbox", { name: "Filter" }).clear();
    await page.getByRole("textbox", { name: "Filter" }).fill("number(data.cents) > 100");
    await expectText(page, "1 event in the last 24 hours");
  });

  it("is told in its form that its backlog stays when the filter changes", async () => {
    const subscription = { filter: 'source = "/kept"', destination: { case: "pull", value: {} } } as const;
    await clients.subscriptions.createSubscription({ subscriptionId: "kept", subscription });
    await send("/kept", "waiting");
    const page = await suite.open("subscriptions?name=subscriptions/kept");
    await button(page, "Edit").click();
    await page.getByRole("textbox", { name: "Filter" }).fill("id = a");
    await expectText(page, "weir deliveries cancel subscriptions/kept --filter 'NOT (id = a)'");
    await review(page, "subscription-backlog-stays");
  });
});

it("starts one in the past with a delay, late_after and limits, which an edit keeps, and counts what is scheduled", async () => {
  await send("/reminders", "past");
  const page = await suite.open("subscriptions?new=1");
  await page.getByLabel("ID", { exact: true }).fill("reminders");
  await page.getByRole("textbox", { name: "Filter" }).fill('source = "/reminders"');
  await page.getByLabel("Start time").fill("2020-01-01T00:00");
  await page.getByLabel("Delay", { exact: true }).fill("48h");
  await page.getByLabel("Late after").fill("2h");
  await page.getByLabel("Maximum attempts").fill("2");
  await page.getByLabel("Publish an event for each permanent failure").check();
  await button(page, "Pull").click();
  await page.getByLabel("Deliveries per second").fill("100");
  await page.getByLabel("Deliveries in flight").fill("20");
  await page.getByLabel("Fair by").fill("ext.tenant");
  await page.getByLabel("In flight per group").fill("5");
  await page.getByLabel("Maximum age").fill("1h");
  await button(page, "Create subscription").click();
  await expectText(page, "New events wait behind past ones");
  await screenshot(page, "subscription-form-later");
  await button(page, "Create subscription").click();
  await button(page, "Edit").click();
  await button(page, "Save changes").click();
  await expectText(page, "Scheduled, due in");
  const { subscription } = await clients.subscriptions.getSubscription({ name: "subscriptions/reminders" });
  expect(subscription?.delay?.seconds).toBe(172_800n);
  expect(subscription?.lateAfter?.seconds).toBe(7_200n);
  expect(subscription).toMatchObject({ retry: { maxAttempts: 2 }, failureEvents: true });
  const limits = { maxPerSecond: 100, maxInFlight: 20, fairBy: "ext.tenant", maxInFlightPerGroup: 5 };
  expect(subscription?.destination.value).toMatchObject(limits);
  await screenshot(page, "subscription-scheduled");
  await button(page, "More actions").click();
  await page.getByRole("menuitem", { name: "Delete…" }).click();
  await expect
    .poll(() => page.getByRole("dialog").textContent())
    .toContain("Unfinished or failed deliveries1");
  await clients.subscriptions.deleteSubscription({ name: subscription!.name });
});

it("calls a subscription retrying, not failing, while none of its deliveries has failed", async () => {
  await using down = await startReceiver(failWith(503));
  await clients.subscriptions.createSubscription({
    subscriptionId: "crm",
    subscription: { filter: 'source = "/crm"', destination: { case: "webhook", value: { url: down.url } } },
  });
  await send("/crm", "contact-1");
  const page = await suite.open("subscriptions?query=crm", { pollsOften: true });
  await expectText(rows(page, "Subscriptions"), /^Retrying$/);
});

it("leads from an order's id to the retry of its failed mail with one search and two clicks", async () => {
  const subscription = "subscriptions/mail";
  await clients.subscriptions.createSubscription({
    subscriptionId: "mail",
    subscription: { filter: 'source = "/invoices"', destination: { case: "pull", value: {} } },
  });
  const after = (weircausationsource: string) => ({
    weircausationsource,
    causationid: "1",
    correlationid: "c",
  });
  await store(suite.weir, [
    { id: "1", source: "/orders", type: "order.placed", subject: "order-4711" },
    { id: "1", source: "/invoices", type: "invoice.created", extensions: after("/orders") },
    { source: "/books", type: "invoice.booked", extensions: after("/invoices") },
    { source: "/depot", type: "order.shipped", extensions: after("/orders") },
    { source: "/depot", type: "parcel.delivered", extensions: after("/expired") },
  ]);
  const pull = async () =>
    (await clients.deliveries.pullDeliveries({ subscription })).deliveries.map(({ ackId }) => ackId);
  const error = `SMTP 550 ${HOSTILE_HTML}`;
  await clients.deliveries.rejectDeliveries({ subscription, ackIds: await pull(), error });

  const page = await suite.open("events?filter=order-4711", { pollsOften: true });
  await page.getByRole("region", { name: "Results" }).getByText("order.placed").click();
  const chain = page.getByRole("region", { name: "Chain" });
  await expectText(chain, `Stopped at invoice.created, to mail: failed, ${error}`);
  await expectText(chain.locator("li li li"), "invoice.booked");
  await expectText(chain, "A retry queues it again");
  await expectText(chain, "Unattached");
  await review(page, "event-chain");
  await button(chain, "Retry now").click();
  // Other tests' subscriptions wait for this event too, so only this shows that the retry is done.
  await chain.getByText("Stopped at invoice.created, to mail").waitFor({ state: "detached" });
  await expectText(chain, "Waiting at invoice.created");
  await clients.deliveries.releaseDeliveries({ subscription, ackIds: await pull(), delay: { seconds: 60n } });
  const { name } = (await clients.deliveries.listDeliveries({ parent: subscription })).deliveries[0]!;
  await clients.deliveries.retryDelivery({ name });
  await clients.deliveries.ackDeliveries({ subscription, ackIds: await pull() });
  await expectText(chain, "to mail: delivered");
  await chain.getByRole("link", { name: "to mail: delivered" }).click();
  await expect.poll(() => page.getByRole("main").textContent()).toContain("Postponed1 time");
});

it("says what a delivery waits for, and makes a subscription's retries due with one button", async () => {
  const subscription = "subscriptions/ledger";
  await clients.subscriptions.createSubscription({
    subscriptionId: "ledger",
    subscription: { filter: 'source = "/ledger"', ordered: true, destination: { case: "pull", value: {} } },
  });
  const entries = ["1", "2"].map((id) => ({ id, source: "/ledger", type: "entry.booked", subject: "key" }));
  await store(suite.weir, entries);
  const pull = async () => (await clients.deliveries.pullDeliveries({ subscription })).deliveries;
  const { name, ackId } = (await pull())[0]!;
  await clients.deliveries.nackDeliveries({ subscription, ackIds: [ackId], delay: { seconds: 3_600n } });

  const page = await suite.open(`subscriptions?name=${subscription}`);
  await button(page, "Retry now").click();
  await expectText(page, "Retries brought forward: 1.");
  expect(await pull()).toMatchObject([{ name }]);
  await expectText(rows(page, "Deliveries").filter({ hasText: "In flight" }), /^key$/);
  expect(await page.getByLabel("Find a webhook-id").count()).toBe(0);
  await screenshot(page, "subscription-in-flight");
  await rows(page, "Deliveries").filter({ hasText: "Pending" }).getByRole("link").click();
  await expectText(page, `It waits for ${name},`);
});
