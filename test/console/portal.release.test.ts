import pg from "pg";
import { type Page } from "playwright-core";
import { describe, expect, it } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { startReceiver } from "../support/deliveries/receiver.ts";
import { messageOf, startStandIn } from "../support/deliveries/sqs-stand-in.ts";
import { sql } from "../support/server/poison.ts";
import { button, expectText, review, rows } from "../support/console/admin.ts";
import { CAPTURED, PLACED, reviewPortal, usePortal } from "./portal.ts";

const { SITE, suite, operator, openPortal, send, addEndpoint, countOf } = await usePortal({
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
});

const listed = (page: Page) =>
  expect.poll(async () =>
    (await rows(page, "Deliveries").locator(".second-line").allInnerTexts()).map(
      (text) => /\d+/.exec(text)?.[0],
    ),
  );

it("a tenant filters deliveries by type and by days in its own zone, and the address keeps the filters", async () => {
  await using receiver = await startReceiver();
  const name = await addEndpoint("filters", "Production", receiver.url);
  await send("filters", PLACED, "5001", "5002", "5003");
  await send("filters", CAPTURED, "5004");
  await countOf(name, DeliveryState.DELIVERED).toBe(4);
  // The browser is in Berlin, where these are the last minute of 9 March, and the first and last of 10 March.
  // They are in the future, where retention leaves them alone.
  await sql(
    suite.weir,
    `update delivery.delivery set created_at = time::timestamptz
     from (values ('5001', '2086-03-09 22:59Z'), ('5002', '2086-03-09 23:00Z'), ('5003', '2086-03-10 22:59Z')) as new (event, time)
     where event_id = event`,
  );
  const page = await openPortal("filters", "deliveries");
  await page.getByLabel("Type", { exact: true }).selectOption(CAPTURED);
  await listed(page).toEqual(["5004"]);
  await page.getByLabel("Type", { exact: true }).selectOption(PLACED);
  await page.getByLabel("First day").pressSequentially("03102086");
  await page.getByLabel("Last day").fill("2086-03-10");
  await listed(page).toEqual(["5003", "5002"]);
  expect(new URL(page.url()).search).toBe(`?type=${PLACED}&from=2086-03-10&to=2086-03-10`);
  await page.reload();
  await listed(page).toEqual(["5003", "5002"]);
  await reviewPortal(page, "filters");

  await page.getByLabel("Last day").fill("2086-03-09");
  await expectText(page, "The last day is before the first.");
  await page.goto(page.url().replace("2086-03-09", "2086-02-30"));
  await expectText(page, "A date in this page's address is not valid.");
  await button(page, "Clear").press("Enter");
  await listed(page).toEqual(["5003", "5002", "5001", "5004"]);
});

it("a tenant sends a new endpoint the events from before it, by keyboard, and follows the progress", async () => {
  await using receiver = await startReceiver();
  await send("late", PLACED, "6001", "6002");
  await send("late", CAPTURED, "6003");
  const name = await addEndpoint("late", "Production", receiver.url, `type = "${PLACED}"`);
  const page = await openPortal("late", `endpoint?name=${name}`);
  await button(page, "Send missed…").press("Enter");
  await button(page, "Review plan").press("Enter");
  await expectText(page, "We have not given up on any delivery since then.");
  expect(await button(page, "Send").isDisabled()).toBe(true);
  await button(page, "Back").press("Enter");
  await page.getByRole("radio", { name: "Failed deliveries" }).press("ArrowDown");
  await reviewPortal(page, "missed-options");
  await page.getByLabel("Events since").press("Enter");
  await expectText(page, "We will send 2 events.");
  await reviewPortal(page, "missed-plan");
  expect(receiver.requests).toEqual([]);

  {
    // The lock keeps the recovery at its first step.
    await using stack = new AsyncDisposableStack();
    const lock = stack.adopt(new pg.Client({ connectionString: suite.weir.databaseUrl }), (client) =>
      client.end(),
    );
    await lock.connect();
    await lock.query("begin; lock delivery.recovery_item in share mode");
    await button(page, "Send").press("Enter");
    await expectText(page, "Finding what the endpoint missed.");
    await expect.poll(() => page.evaluate("document.activeElement.textContent")).toBe("Send missed…");
    await page.reload();
    await button(page, "Stop").waitFor();
    expect(await button(page, "Send missed…").isDisabled()).toBe(true);
    await reviewPortal(page, "missed-running");
  }
  await expectText(page, "Queued 2 missed events");
  await countOf(name, DeliveryState.DELIVERED).toBe(2);
  await expectText(page, "No delivery is waiting.");
  expect(receiver.eventIds().toSorted()).toEqual(["6001", "6002"]);
  await reviewPortal(page, "missed-done");
});

it("a failing endpoint shows in the portal and the list of tenants, and a limit says how long to wait", async () => {
  await using receiver = await startReceiver(() => 400);
  await operator().tenants.updateTenant({
    tenant: { name: "tenants/broken", limits: { testsPerMinute: 1 } },
  });
  const name = await addEndpoint("broken", "Production", receiver.url);
  await addEndpoint("broken", "Accounting", receiver.url, `type = "${CAPTURED}"`);
  await send("broken", PLACED, "7001");
  await countOf(name, DeliveryState.FAILED).toBe(1);
  receiver.respond = () => 200;
  const portal = await openPortal("broken", `endpoint?name=${name}`);
  await button(portal, "Send example").click();
  await button(portal, "Send").click();
  await expectText(portal.getByRole("dialog"), "HTTP 200");
  await button(portal, "Send").click();
  await expectText(portal, /You can try again in [\d.]+ (s|min)\./);
  await reviewPortal(portal, "limit");
  await button(portal, "Done").click();
  await expectText(portal, /Every delivery attempt has failed since .* Examples do not count/);
  await reviewPortal(portal, "failing");

  const page = await suite.open("tenants");
  await page.getByRole("link", { name: "1 failing" }).waitFor();
  await review(page, "tenants-health");
  await page.getByRole("link", { name: "1 failing" }).click();
  await page.getByRole("link", { name: "broken/production" }).waitFor();
  expect(await rows(page, "Subscriptions").count()).toBe(1);
  // After a minute it would cause an alert, which a later test's subscription to all events would get.
  await operator().subscriptions.deleteSubscription({ name });
});

it("a tenant is warned about a type that is not public", async () => {
  const page = await openPortal("initech");
  await page.getByText("Add endpoint").first().click();
  await page.getByText("Advanced: filter").click();
  await page.getByLabel("Only events that match").fill(`type = "${PLACED}" OR type = com.acme.page.viewed`);
  await expectText(page, 'None of our event types matches "com.acme.page.viewed".');
  expect(await page.getByText("None of our event types").count()).toBe(1);
  await reviewPortal(page, "unknown-type");
});

describe("a link", () => {
  it("that is read-only offers no change, and survives a reload", async () => {
    const name = await addEndpoint("viewer", "Production", `${SITE}/hook`);
    const page = await openPortal("viewer", `endpoint?name=${name}`, true);
    await expectText(page, "Read-only");
    await page.reload();
    await expectText(page, "No deliveries yet");
    const controls = await page.getByRole("main").locator("button, a").allInnerTexts();
    expect(controls.join()).not.toMatch(/Send|Edit|Pause|Resend/);
    await reviewPortal(page, "read-only");
  });

  it("that replaces an expired one returns to the same page, unless it is another tenant's or names its own", async () => {
    const linkFor = (tenant: string) => operator().tenants.createTenantToken({ parent: `tenants/${tenant}` });
    let link = await linkFor("returner");
    const page = await suite.visit(`${SITE}/?frame=${encodeURIComponent(link.portalUrl)}`, SITE, {
      pollsOften: true,
    });
    const frame = page.frameLocator("iframe");
    const requested: string[] = [];
    page.on("request", (request) => requested.push(request.url()));
    const address = () => page.frames()[1]!.url().split("/portal/")[1];
    /** Lets the token run out on a filtered list, and answers the message as the operator's page would. */
    async function renew(tenant: string, path = ""): Promise<void> {
      await frame.getByRole("link", { name: "Deliveries" }).click();
      await button(frame, "Failed").click();
      await page.evaluate(`document.title = ""`);
      await operator().tenants.deleteTenantToken({ name: link.token!.name });
      await expect.poll(() => page.title(), { timeout: 70_000 }).toBe("weir.portal.expired");
      link = await linkFor(tenant);
      const source = JSON.stringify(link.portalUrl.replace("/#", `/${path}#`));
      await page.evaluate(`document.querySelector("iframe").src = ${source}`);
    }

    await renew("returner");
    await expectText(frame, "No failed deliveries");
    expect(address()).toBe("deliveries?state=failed");
    await renew("stranger");
    await expectText(frame, "No endpoints yet");
    expect(address()).toBe("");
    await renew("stranger", "reference");
    await frame.getByRole("heading", { name: "Reference", exact: true }).waitFor();
    await renew("stranger", "reference");
    await expectText(frame, "No failed deliveries");

    const lasting = await page
      .frames()[1]!
      .evaluate<string>("JSON.stringify(localStorage) + document.cookie");
    expect([lasting, ...requested.map((url) => url.split("#")[0])].join()).not.toContain("weir_tt_");
  });

  it("that has stopped working says so, tells the page around it, and leads back to the operator", async () => {
    const { portalUrl, token } = await operator().tenants.createTenantToken({ parent: "tenants/leaver" });
    const page = await suite.visit(`${SITE}/?frame=${encodeURIComponent(portalUrl)}`, SITE, {
      pollsOften: true,
    });
    await expectText(page.frameLocator("iframe"), "No endpoints yet");
    await operator().tenants.deleteTenantToken({ name: token!.name });
    await expect.poll(() => page.title(), { timeout: 70_000 }).toBe("weir.portal.expired");
    await page.goto(portalUrl);
    await expectText(page, "This link no longer works");
    await reviewPortal(page, "expired");
    await page.getByRole("link", { name: "Back to Acme" }).click();
    await page.waitForURL(`${SITE}/settings`);
  });
});

describe("an SQS queue", () => {
  it("is added in the console, keeps its secret through an edit, and asks for it at another origin", async () => {
    await using queue = await startStandIn();
    await using moved = await startStandIn();
    const page = await suite.open("subscriptions");
    await button(page, "New subscription").click();
    await page.getByText("Amazon SQS").click();
    await page.getByLabel("ID", { exact: true }).fill("queue");
    await page.getByLabel("Queue URL").fill(`${queue.url}.fifo`);
    await page.getByLabel("Access key ID").fill("AKIA1");
    await page.getByLabel("Secret access key").fill("hunter2");
    await button(page, "Create subscription").click();
    await expectText(page.locator("form"), "The queue's URL names no region.");
    await review(page, "sqs-form");
    await page.getByLabel("Region").fill("eu-west-1");
    await button(page, "Create subscription").click();

    await button(page, "Edit").click();
    expect(await operator().subscriptions.getSubscription({ name: "subscriptions/queue" })).toMatchObject({
      subscription: { ordered: true },
    });
    await page.getByLabel("Requests per second").fill("7");
    await button(page, "Save changes").click();
    await button(page, "Send test").click();
    await expectText(page.getByRole("dialog"), "HTTP 200");
    await button(page, "Done").click();
    expect(queue.requests).toHaveLength(1);
    expect(await page.content()).not.toContain("hunter2");

    await button(page, "Edit").click();
    expect(await page.getByLabel("Requests per second").inputValue()).toBe("7");
    await page.getByLabel("Queue URL").fill(moved.url);
    expect(await page.getByLabel("Secret access key").getAttribute("placeholder")).toBe("Enter it again");
    await button(page, "Save changes").click();
    await expectText(page, "Deliveries wait");
    await operator().subscriptions.deleteSubscription({ name: "subscriptions/queue" });
  });

  it("is added and edited in the portal, and delivers in order if it is FIFO", async () => {
    await using queue = await startStandIn();
    const page = await openPortal("initech");
    await button(page, "Add endpoint").click();
    await page.getByRole("radio", { name: "Amazon SQS" }).check();
    await page.getByLabel("Queue URL").fill(`${queue.url}.fifo`);
    await page.getByLabel("Region").fill("eu-west-1");
    await page.getByLabel("Access key ID").fill("AKIA1");
    await page.getByLabel("Secret access key").fill("hunter2");
    await reviewPortal(page, "sqs-form");
    await button(page, "Add endpoint").click();
    await expectText(page, "No deliveries yet");

    await page.getByRole("link", { name: "Edit" }).click();
    await page.getByLabel("Name", { exact: true }).fill("Orders");
    await button(page, "Save changes").click();
    await expectText(page, "No deliveries yet");
    await send("initech", PLACED, "queued-1");
    await expect
      .poll(() => queue.requests.map(messageOf))
      .toMatchObject([{ MessageGroupId: "/shop#orders/queued-1" }]);
    const { subscriptions } = await operator().subscriptions.listSubscriptions({ parent: "tenants/initech" });
    expect(subscriptions).toMatchObject([{ description: "Orders", ordered: true }]);
    await reviewPortal(page, "sqs-endpoint");
  });
});
