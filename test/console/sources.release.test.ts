import { type Page } from "playwright-core";
import { Stripe } from "stripe";
import { beforeAll, expect, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";

import { startReceiver } from "../support/deliveries/receiver.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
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
import { post, useSources } from "./sources.ts";

const soon = { timeout: 30_000, interval: 200 };

const suite = useSources();
let clients: Clients;
beforeAll(async () => {
  if (suite.weir) clients = createClients(suite.weir.baseUrl, await suite.weir.token());
});

/** Creates a source through the API, and returns its URL. */
async function createSource(sourceId: string, provider: Provider, secret: string): Promise<string> {
  const { source } = await clients.sources.createSource({
    sourceId,
    source: { scheme: { provider } },
    secret,
  });
  return source!.url;
}

/** Publishes an event that claims to be from a source. */
async function publishForgery(sourceId: string): Promise<void> {
  const attributes = { id: "forged", source: `/sources/${sourceId}`, type: "stripe.invoice.paid" };
  await clients.ingest.createEvent({ event: toMessage(sketch(attributes, "{}")), waitFor: Stage.STORED });
}

async function chooseAction(page: Page, name: string): Promise<void> {
  await button(page, "More actions").click();
  await page.getByRole("menuitem", { name }).click();
}

test("a handler gets a source's events with a signature from its own secret, and no forgery", async () => {
  await using handler = await startReceiver();
  const url = await createSource("payments", Provider.STRIPE, "whsec_provider");
  const page = await suite.open("sources?name=sources/payments");
  await button(page, "Forward to a handler…").click();
  await page.getByLabel("Handler URL").fill(handler.url);
  expect(await button(page, "Create subscription").isDisabled()).toBe(true);
  await page.getByLabel("Handler's secret").fill("whsec_handler");
  await page.getByLabel("Filter").fill("type = stripe.charge.* OR type = stripe.invoice.*");
  await review(page, "source-forward");
  await button(page, "Create subscription").click();
  await button(page, "Send test").waitFor();
  expect((await clients.subscriptions.listSubscriptions({})).subscriptions).toMatchObject([
    { retry: { retryAllStatuses: true } },
  ]);

  await publishForgery("payments");
  const payload = '{"id": "evt_1",  "object": "event", "type": "invoice.paid"}';
  const signature = Stripe.webhooks.generateTestHeaderString({ payload, secret: "whsec_provider" });
  expect(await post(url, payload, { "stripe-signature": signature })).toBe(200);
  await expect.poll(() => handler.requests.length, soon).toBeGreaterThan(0);
  const { body, headers } = handler.requests[0]!;
  expect(String(body)).toBe(payload);
  expect(Stripe.webhooks.constructEvent(body, headers["stripe-signature"]!, "whsec_handler").id).toBe(
    "evt_1",
  );
  await expectText(rows(page, "Deliveries"), "evt_1");
  expect(await rows(page, "Deliveries").count()).toBe(1);

  await button(page, "Edit").click();
  await page.getByRole("textbox", { name: "Filter" }).fill("type = stripe.*");
  await expectText(page, /^Without principal = "sources\/payments", any publisher/);
  await review(page, "source-dropped");

  await goTo(page, "Inbound webhooks");
  await button(page, "Discard changes").click();
  await page.getByRole("link", { name: "payments" }).click();
  await expectText(rows(page, "Latest events"), "evt_1");
  expect(await rows(page, "Latest events").count()).toBe(1);
  await page.getByRole("link", { name: "All its events" }).click();
  await expectText(page, "stripe.invoice.paid");
});

test("a token source gets a generated secret, is edited, and is deleted", async () => {
  const page = await suite.open("sources");
  await button(page, "New inbound webhook").click();
  await page.getByLabel("ID", { exact: true }).fill("crm");
  await page.getByLabel("Provider").selectOption({ label: "Token in a header" });
  await button(page, "Generate a secret").click();
  await button(page, "Copy the secret").click();
  const token = await page.evaluate<string>("navigator.clipboard.readText()");
  await page.getByLabel("Token header").fill("X-Token");
  await button(page, "Create inbound webhook").click();
  await expectText(page, "Say where a request has the event's id");
  await page.getByLabel("Use a hash of the body").check();
  await review(page, "source-new-token");
  await button(page, "Create inbound webhook").click();

  await button(page, "Edit").click();
  await page.getByLabel("Event ID").fill("body:uid");
  await page.getByLabel("Event type").fill("body:kind");
  await button(page, "Save changes").click();
  await expectText(page, "Inbound webhook saved.");
  const send = () =>
    post(`${suite.weir.baseUrl}/v1/inbound/crm`, '{"uid": "lead-7", "kind": "won"}', { "x-token": token });
  expect(await send()).toBe(200);
  await expectText(rows(page, "Latest events").filter({ hasText: "lead-7" }), "crm.won");
  expect(await send()).toBe(200);
  await expectText(page, "1 request, not delivered again");

  await button(page, "Edit").click();
  await clients.sources.updateSource({ source: { name: "sources/crm", description: "Changed meanwhile" } });
  await expectText(page, "Changed meanwhile");
  await button(page, "Save changes").click();
  await expectText(page.getByRole("alert"), "Nothing was saved");
  expect(await page.getByLabel("Description").inputValue()).toBe("Changed meanwhile");
  await button(page, "Cancel").click();

  await chooseAction(page, "Rotate secret…");
  await button(page, "Generate a secret").click();
  await button(page, "Rotate secret").click();
  await expectText(page, "Old secret expires");

  await chooseAction(page, "Delete…");
  await confirm(page, "crm", "Delete inbound webhook");
  await expectText(page, "Inbound webhook deleted.");
  await expect.poll(send, soon).toBe(404);
});

test("a source is created without a secret and with lists of what to keep, and warns of a short secret", async () => {
  const page = await suite.open("sources");
  await button(page, "New inbound webhook").click();
  await page.getByLabel("ID", { exact: true }).fill("early");
  await page.getByLabel("Provider").selectOption({ label: "Standard Webhooks" });
  await page.getByLabel("Further headers").fill("X-Shop,X-Region");
  await page.getByLabel("Query parameters").fill("shop");
  await button(page, "Create inbound webhook").click();
  await expectText(page, "This inbound webhook has no secret yet.");
  await expectText(page, "X-Shop, X-Region");
  await review(page, "source-without-secret");

  await button(page, "Set the secret…").click();
  await page.getByLabel("New secret", { exact: true }).fill("whsec_c2hvcnQ=");
  await expectText(page, "24 to 128 bytes");
  await button(page, "Set secret").click();
  await expectText(page, /^Waiting$/);
});

test("a token can do only what its scopes allow", async () => {
  await createSource("shop", Provider.SHOPIFY, "secret");
  const reader = await suite.open("sources?name=sources/shop", { scope: "sources.read" });
  await expectText(reader, "You cannot view its events");
  await expectNeedsScope(reader, "Edit", "sources.write");
  await expectNeedsScope(reader, "Forward to a handler…", "subscriptions.write");

  const writer = await suite.open("sources", { scope: "sources.write" });
  await expectNeedsScope(writer, "New inbound webhook", "events.write");
  await writer.getByRole("link", { name: "shop" }).click();
  await button(writer, "Edit").click();
  await writer.getByLabel("Description").fill("The shop in Berlin");
  expect(await writer.getByLabel("Tenant", { exact: true }).count()).toBe(0);
  await button(writer, "Save changes").click();
  await expectText(writer, "Inbound webhook saved.");
  await button(writer, "More actions").click();
  await expectText(writer.getByRole("menuitem", { name: "Rotate secret…", disabled: true }), "events.write");
});
