import { type Locator, type Page } from "playwright-core";
import { beforeAll, expect, it, onTestFinished } from "vitest";

import { createWeirClient } from "#sdk/index.ts";

import { createClients } from "../support/server/clients.ts";
import { button, expectText, goTo, review, rows } from "../support/console/admin.ts";
import { store } from "./events-traffic.ts";
import { useConsole } from "../support/console/fixture.ts";

// The deliver role would report the failed delivery with an event, which would change the counts.
const suite = useConsole({ serve: true, env: { WEIR_WORKER_ROLES: "persist,maintain" } });
const node = (page: Page, name: string): Locator =>
  page.getByRole("region", { name: "Flow" }).getByRole("link", { name });

beforeAll(async () => {
  if (suite.weir === undefined) return;
  const { subscriptions, deliveries } = createClients(suite.weir.baseUrl, await suite.weir.token());
  for (const [subscriptionId, filter, parent] of [
    ["billing", 'source = "/shop"', ""],
    ["mail", 'type = "invoice.*"', ""],
    ["orders", "", "tenants/acme"],
  ] as const)
    await subscriptions.createSubscription({
      parent,
      subscriptionId,
      subscription: { filter, destination: { case: "pull", value: {} } },
    });
  await store(suite.weir, [
    ...Array.from({ length: 30 }, () => ({ source: "/shop", type: "order.placed" })),
    ...Array.from({ length: 500 }, (_, n) => ({ source: `/till/${n}`, type: `sale.${n % 25}` })),
  ]);
  const subscription = "subscriptions/billing";
  const pulled = await deliveries.pullDeliveries({ subscription });
  await deliveries.rejectDeliveries({ subscription, ackIds: [pulled.deliveries[0]!.ackId] });
}, 60_000);

it("draws 501 sources with 16 searches, one at a time, and marks what needs a person", async () => {
  const page = await suite.open("erasures");
  const searches: string[] = [];
  page.on("request", (each) => void (each.url().includes("/SearchEvents") && searches.push("sent")));
  page.on("response", (each) => void (each.url().includes("/SearchEvents") && searches.push("answered")));
  await goTo(page, "Overview");
  await expectText(node(page, "Other sources"), /^492$/);
  expect(searches).toEqual(Array.from({ length: 16 }, () => ["sent", "answered"]).flat());
  await expectText(page.locator("[data-alarm=danger]"), "1 failed · Backlog 29");
  await expectText(node(page, "Tenants"), "1 subscription");
  await page.getByRole("link", { name: "Delivery backlog 29" }).waitFor();
  // A source has more types than a search lists.
  expect(await page.locator(".flow-legend").textContent()).toContain("lines may be missing");
  await review(page, "overview-flow");

  await node(page, "order.placed").hover();
  await expect.poll(() => page.locator("path[data-focus]").count()).toBe(2);
  await node(page, "Other sources").click();
  await expectText(page.getByRole("region", { name: "Results" }), /^492 events$/);
});

it.each(["1h", "24h"])("colours the volume of %s by type, with no scope but events.read", async (range) => {
  const page = await suite.open(`?range=${range}`, { scope: "events.read" });
  await expectText(page.getByRole("region", { name: "Volume" }), "order.placed");
  expect(await page.getByRole("heading", { level: 2 }).allTextContents()).toEqual(["Flow", "Volume"]);
  expect(await page.getByText("No problems found").count()).toBe(0);
  await node(page, "order.placed").click();
  await page.getByRole("heading", { name: "order.placed" }).waitFor();
});

it("names a live consumer in the flow, on the page Consumers and on its subscription's page", async () => {
  const stop = new AbortController();
  const client = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  const consuming = client.consume("mail", () => {}, { name: "mailer-1", signal: stop.signal });
  onTestFinished(async () => {
    stop.abort();
    await consuming;
  });
  const page = await suite.open("", { scope: "events.read subscriptions.read", pollsOften: true });
  await node(page, "1 consumer: mailer-1").waitFor();
  await node(page, "Tenants").waitFor();
  await goTo(page, "Consumers");
  await rows(page, "Your pull consumers").getByText("mailer-1").click();
  await expectText(rows(page, "Consumers"), "mailer-1");
});

it("leads from an empty list of dead letters to the failed deliveries", async () => {
  const page = await suite.open("dead-letters");
  await page.getByRole("link", { name: "the failed deliveries of billing" }).click();
  await expect.poll(() => rows(page, "Deliveries").count()).toBe(1);
});

it("fits the flow on a tablet and a phone, and shows every page's link and each backlog without scrolling", async () => {
  const page = await suite.open("");
  await page.setViewportSize({ width: 800, height: 1000 });
  await node(page, "Other sources").waitFor();
  expect((await page.locator(".flow-lines").first().boundingBox())!.width).toBeGreaterThan(50);

  await page.setViewportSize({ width: 360, height: 640 });
  async function expectOnScreen(element: Locator): Promise<void> {
    await element.waitFor();
    const { x, y, width, height } = (await element.boundingBox())!;
    expect(x + width).toBeLessThanOrEqual(360);
    expect(y + height).toBeLessThanOrEqual(640);
  }
  await expectOnScreen(node(page, "Backlog 29"));
  // The focus moves in the order in which a phone shows the flow.
  await node(page, "Other types").press("Tab");
  expect(await page.getByRole("list", { name: "Sources" }).locator(":focus").count()).toBe(1);

  await button(page, "Menu").click();
  for (const link of await page.locator("nav a").all()) await expectOnScreen(link);
  await review(page, "phone-menu");
  await goTo(page, "Subscriptions");
  for (const name of [/^29$/, /ago$|^just now$/])
    await expectOnScreen(rows(page, "Subscriptions").first().getByRole("cell", { name }).first());
  await page.getByRole("link", { name: "billing" }).click();
  await expectOnScreen(page.locator(".stat").getByText("29", { exact: true }));
});

it("says what to do if a page's code cannot be loaded", async () => {
  const page = await suite.open("erasures");
  await expectText(page, "No erasures yet");
  await page.route("**/assets/*", (route) => route.abort());
  await page.getByRole("link", { name: "Keys" }).click();
  expect(await page.getByRole("alert").textContent()).toContain("Check your connection");
});
