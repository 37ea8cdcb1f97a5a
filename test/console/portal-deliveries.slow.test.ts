import pg from "pg";
import { type Page } from "playwright-core";
import { expect, it } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { startReceiver } from "../deliveries/receiver.ts";
import { sql } from "../server/dead-letters/poison.ts";
import { button, expectText, review, rows } from "./admin.ts";
import { CAPTURED, PLACED, reviewPortal, usePortal } from "./portal.ts";

const { suite, operator, openPortal, send, addEndpoint, countOf } = await usePortal();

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
});
