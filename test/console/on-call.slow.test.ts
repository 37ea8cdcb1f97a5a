import { type Locator, type Page } from "playwright-core";
import { beforeAll, expect, it } from "vitest";

import { button, expectText, review, rows } from "../support/console/admin.ts";
import { HOSTILE_HTML, screenshot, useConsole } from "../support/console/fixture.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { publish, sql } from "../support/server/poison.ts";
import { store } from "./events-traffic.ts";

const suite = useConsole({ serve: true, env: { WEIR_WORKER_ROLES: "persist,maintain" } });
const PHONE = { width: 390, height: 800 };
const TYPE = "com.acme.invoice.created";
const region = (page: Page, name: string): Locator => page.getByRole("region", { name, exact: true });

/** Whether an element is within the phone's width, with none of its text cut off. */
const isWhole = (element: Locator): Promise<boolean> =>
  element.evaluate(
    (each, width) => each.getBoundingClientRect().right <= width && each.scrollWidth <= each.clientWidth,
    PHONE.width,
  );

let clients: Clients;
/** The page of each order's failed mail. */
const paths = new Map<string, string>();

beforeAll(async () => {
  if (suite.weir === undefined) return;
  clients = createClients(suite.weir.baseUrl, await suite.weir.token());
  const { subscriptions, deliveries } = clients;
  for (const subscriptionId of ["billing", "mail", "warehouse"])
    await subscriptions.createSubscription({
      subscriptionId,
      subscription: { filter: `source = "/${subscriptionId}"`, destination: { case: "pull", value: {} } },
    });
  await store(suite.weir, [{ source: "/warehouse" }]);
  await store(suite.weir, [{ source: "/billing" }, { source: "/billing" }]);
  await store(
    suite.weir,
    ["order-7", "order-8", "order-9"].map((id) => ({
      id,
      subject: id,
      source: "/mail",
      type: TYPE,
      data: { note: HOSTILE_HTML },
    })),
  );
  const subscription = "subscriptions/mail";
  const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 3 });
  const ackIds = pulled.deliveries.map(({ ackId }) => ackId);
  await deliveries.rejectDeliveries({ subscription, ackIds, error: "No such mailbox" });
  for (const { name, eventSubject } of (await deliveries.listDeliveries({ parent: subscription })).deliveries)
    paths.set(eventSubject, name);
}, 60_000);

it("shows which event a delivery is for, in the words for a pull consumer", async () => {
  const page = await suite.open(paths.get("order-7")!);
  await expectText(region(page, "Delivery"), /^order-7$/);
  await expectText(region(page, "Payload"), "<script>alert(2)</script>");
  await expectText(region(page, "Attempts"), "Rejected by the consumer");
  expect(await page.getByRole("main").textContent()).not.toMatch(/endpoint|webhook/i);
  await review(page, "delivery-pull");
  await page.setViewportSize(PHONE);
  await screenshot(page, "delivery-pull-phone");
});

it.each([
  ["", "your token does not have the events.read scope"],
  ["events.read:com.acme.order.*", "your token may not read events of its type"],
  ["events.read:com.acme.invoice.*", "<script>alert(2)</script>"],
])("shows as much of a delivery's event as the scope '%s' allows", async (scope, text) => {
  const page = await suite.open(paths.get("order-7")!, { scope: `subscriptions.read ${scope}`.trim() });
  await expectText(region(page, "Payload"), text);
  await expectText(region(page, "Attempts"), "Rejected by the consumer");
  expect(await region(page, "Delivery").getByText("Subject").count()).toBe(Number(scope.includes("invoice")));
  expect(await page.getByRole("alert").count()).toBe(0);
});

it("shows the age of each backlog, and sorts the subscriptions", async () => {
  const page = await suite.open("subscriptions");
  const order = () => expect.poll(() => rows(page, "Subscriptions").getByRole("link").allInnerTexts());
  await expectText(rows(page, "Subscriptions").last(), /ago$|just now/);
  await button(page, "Oldest waiting").click();
  await order().toEqual(["warehouse", "billing", "mail"]);
  await review(page, "subscriptions-sorted");
  await page.setViewportSize(PHONE);
  await button(page, "Backlog").click();
  await order().toEqual(["billing", "warehouse", "mail"]);
  await button(page, "Backlog").click();
  await page.reload();
  await order().toEqual(["mail", "warehouse", "billing"]);
  expect(await rows(page, "Subscriptions").last().innerText()).toMatch(/ago|just now/);
  await screenshot(page, "subscriptions-sorted-phone");
});

it("shows each event's type and subject on a phone, or the columns that are chosen", async () => {
  const page = await suite.open("events");
  const table = page.getByRole("table", { name: "Events" });
  await expectText(table, "Source");
  await page.setViewportSize(PHONE);
  for (const text of [TYPE, "order-7"])
    await expect.poll(() => isWhole(table.getByRole("cell", { name: text, exact: true }).first())).toBe(true);
  await table.scrollIntoViewIfNeeded();
  await review(page, "events-phone");
  await page.goto(`${suite.weir.baseUrl}/console/events?columns=source`);
  await expectText(table, "/warehouse");
});

it("gives a finding's whole advice, with links in place of commands, and leads from dead letters to failed deliveries", async () => {
  await publish(suite.weir, [{ value: Buffer.from("not an event") }]);
  const page = await suite.open("", { pollsOften: true });
  const attention = region(page, "Needs attention");
  await expectText(attention, "1 unresolved dead letter");
  expect(await attention.textContent()).not.toContain("weir ");
  await review(page, "overview-advice");
  await page.setViewportSize(PHONE);
  const advice = attention.getByText("To retry the last day's failures, use Recover.");
  expect(await isWhole(advice)).toBe(true);
  await screenshot(page, "overview-advice-phone");
  await advice.getByRole("link", { name: "Recover" }).click();
  await button(page, "Recover…").waitFor();

  await page.goBack();
  await attention.getByRole("link", { name: "the dead letters" }).click();
  await rows(page, "Dead letters").first().waitFor();
  await page.getByRole("link", { name: "the failed deliveries of mail" }).waitFor();
  await screenshot(page, "dead-letters-and-failures-phone");

  await page.getByRole("link", { name: "the failed deliveries of mail" }).click();
  const failed = rows(page, "Deliveries").first();
  await expect.poll(async () => (await failed.boundingBox())!.y).toBeLessThan(PHONE.height - 40);
  expect(await isWhole(failed)).toBe(true);
  expect(await failed.innerText()).toMatch(/order-\d.*No such mailbox/s);
  await screenshot(page, "failed-deliveries-phone");
});

it("counts a possible loss among what needs attention, and names the command that the console lacks", async () => {
  await sql(
    suite.weir,
    `insert into consumer.loss_period (topic, since, until, is_log_replaced, is_failover)
     values ($1, now() - interval '1 min', now(), false, true)`,
    [suite.weir.topic],
  );
  const page = await suite.open("");
  const banner = page.getByRole("alert").filter({ hasText: "Events may be lost" });
  expect(await banner.locator("code").textContent()).toMatch(/weir (-- )?audit --acknowledge-loss$/);
  const listed = await region(page, "Needs attention").getByRole("listitem").count();
  await expectText(page, `${listed + (await page.getByRole("alert").count())} things need attention`);
});

it("says that a delivery's event was erased, or is no longer stored", async () => {
  await sql(suite.weir, "delete from events.event where id = 'order-8'");
  const expired = await suite.open(paths.get("order-8")!);
  await expectText(region(expired, "Payload"), "The event is no longer stored.");
  await expectText(region(expired, "Attempts"), "No such mailbox");
  await screenshot(expired, "delivery-expired");

  await clients.erasures.startErasure({
    filter: 'subject = "order-9"',
    dryRun: false,
    cancelDeliveries: true,
  });
  await expect
    .poll(async () => (await clients.search.getEvent({ name: "events/%2Fmail:order-9" })).event?.eraseTime, {
      timeout: 60_000,
    })
    .toBeDefined();
  const erased = await suite.open(paths.get("order-9")!);
  await expectText(region(erased, "Payload"), "were erased");
  await expectText(region(erased, "Attempts"), "Rejected by the consumer");
  expect(await region(erased, "Delivery").getByText("Subject").count()).toBe(0);
});
