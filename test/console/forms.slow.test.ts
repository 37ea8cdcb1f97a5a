import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Page } from "playwright-core";
import { Webhook } from "standardwebhooks";
import { describe, expect, it } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

import { button, confirm, expectText, goTo, reviewBothWidths, rows } from "../support/console/admin.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { PLACED, reviewPortal, usePortal } from "./portal.ts";

const { suite, operator, openPortal, send, addEndpoint } = await usePortal();

/** A field path, a reason code or a resource name. */
const INTERNALS = /[a-z]_[a-z]|[A-Z]_[A-Z]|subscription\.\w|subscriptions\//;

const endpointsOf = async (tenant: string) =>
  (await operator().subscriptions.listSubscriptions({ parent: `tenants/${tenant}` })).subscriptions;
const typeOf = async (type: string) =>
  (await operator().eventTypes.getEventType({ name: `eventTypes/${type}` })).eventType;

const updateWebhook = (name: string, value: MessageInitShape<typeof WebhookSchema>) =>
  operator().subscriptions.updateSubscription({
    subscription: { name, destination: { case: "webhook", value } },
    updateMask: { paths: ["webhook"] },
  });

/** After `skipped` calls of a method, lets one more take effect, and loses its response and every later request. */
async function loseResponse(page: Page, method: string, skipped = 0): Promise<() => Promise<void>> {
  let calls = 0;
  await page.route("**/weir.*/*", async (route) => {
    if (calls > skipped) return route.abort();
    if (!route.request().url().endsWith(`/${method}`) || ++calls <= skipped) return route.continue();
    await route.fetch();
    return route.abort();
  });
  return () => page.unrouteAll();
}

describe("an event type", () => {
  it("names the tenants' endpoints that lose it before it turns private", async () => {
    const name = "eventTypes/shared";
    await operator().eventTypes.updateEventType({ eventType: { name, public: true } });
    const receiver = await addEndpoint("acme", "Shared", "http://127.0.0.1:1/", 'type = "shared"');
    await operator().subscriptions.pauseSubscription({ name: receiver });
    await send("acme", "shared", "shared-1", "shared-2");
    await addEndpoint("acme", "Unrelated", "http://127.0.0.1:1/", 'type = "other"');
    const page = await suite.open(`event-types?name=${name}`);
    await expect
      .poll(() => rows(page, "Subscriptions").allInnerTexts())
      .toEqual([expect.stringContaining("acme/shared")]);
    await reviewBothWidths(page, "type-receivers");
    await button(page, "Edit").click();
    const dialog = page.getByRole("dialog");
    const consequence =
      /1 subscription of 1 tenant stops getting it.*unfinished deliveries .* are cancelled.* that is 2 deliveries/;

    await page.getByLabel("Public").uncheck();
    await button(page, "Save").click();
    await expectText(dialog, consequence);
    await button(dialog, "Cancel").click();
    await button(page, "Remove description").click();
    await expectText(dialog, consequence);
    await reviewBothWidths(page, "type-remove");
    expect(await typeOf("shared")).toMatchObject({ public: true });
    await confirm(page, "remove", "Remove description");
    await rows(page, "Event types").first().waitFor();
  });

  it("that turns private no longer leaves its endpoints looking active", async () => {
    const name = "eventTypes/withdrawn";
    await operator().eventTypes.updateEventType({ eventType: { name, public: true } });
    await addEndpoint("left", "Narrow", "http://127.0.0.1:1/", 'type = "withdrawn"');
    await addEndpoint("left", "Wide", "http://127.0.0.1:1/", `type = "withdrawn" OR type = "${PLACED}"`);
    await operator().eventTypes.deleteEventType({ name });
    const page = await openPortal("left");
    await expect
      .poll(() => rows(page, "Endpoints").allInnerTexts())
      .toEqual([expect.stringContaining("Receives nothing"), expect.stringContaining("Active")]);
    await page.getByRole("link", { name: "Wide" }).click();
    await expectText(page, /^We do not currently send withdrawn\.$/);
  });

  it("keeps the changes of two people who describe it at once", async () => {
    await send("acme", "contested", "1");
    const page = await suite.open("event-types?name=eventTypes/contested&edit=1");
    await page.getByLabel("Description").fill("Mine");
    const theirs = { schema: '{"type":"object"}', public: true };
    await operator().eventTypes.updateEventType({
      eventType: { name: "eventTypes/contested", description: "Theirs", ...theirs },
    });
    await button(page, "Save").click();
    await expectText(page.getByRole("alert"), "Nothing was saved");
    await expectText(page, "Theirs");
    expect(await page.getByLabel("JSON Schema").inputValue()).toBe(theirs.schema);
    expect(await typeOf("contested")).toMatchObject({ description: "Theirs" });
    await reviewBothWidths(page, "type-conflict");
    await button(page, "Save").click();
    await expect.poll(() => typeOf("contested")).toMatchObject({ description: "Mine", ...theirs });
  });

  it("is described before its first event, and unsaved text is not dropped without a question", async () => {
    const page = await suite.open("event-types");
    await button(page, "Describe a type").click();
    await page.getByLabel("Type", { exact: true }).fill("com.acme.planned");
    await reviewBothWidths(page, "type-new");
    await page.keyboard.press("Enter");
    await page.getByLabel("Description").fill("Coming soon");
    await goTo(page, "Keys");
    await reviewBothWidths(page, "unsaved");
    await button(page, "Keep editing").click();
    await page.evaluate("history.back()");
    await button(page, "Keep editing").click();
    await page.getByLabel("Public").check();
    await button(page, "Save").click();
    await expectText(page.getByRole("dialog"), "including those that are already stored");
    await confirm(page, "public", "Save and make public");
    await expectText(page, "No schema yet");
    expect(await typeOf("com.acme.planned")).toMatchObject({ description: "Coming soon", public: true });

    await button(page, "Edit").click();
    await page.getByLabel("Description").fill("Dropped");
    await goTo(page, "Keys");
    await button(page, "Discard changes").click();
    await button(page, "New key").waitFor();
  });
});

describe("a new endpoint", () => {
  async function expectOneThatVerifies(page: Page, tenant: string, receiver: { requests: Requests }) {
    const secret = await page.getByRole("group", { name: "Signing secret" }).textContent();
    const endpoints = await endpointsOf(tenant);
    expect(endpoints).toHaveLength(1);
    await operator().subscriptions.testSubscription({ name: endpoints[0]!.name });
    const { body, headers } = receiver.requests.at(-1)!;
    expect(() => new Webhook(secret!).verify(body, headers as Record<string, string>)).not.toThrow();
  }
  type Requests = Awaited<ReturnType<typeof startReceiver>>["requests"];

  it("shows its secret although the response was lost", async () => {
    await using receiver = await startReceiver();
    const page = await openPortal("lost");
    await button(page, "Add endpoint").click();
    await page.getByLabel("Endpoint URL").fill(receiver.url);
    const reconnect = await loseResponse(page, "CreateSubscription", 1);
    await button(page, "Add endpoint").click();
    await expectText(page.getByRole("alert"), "may have been done");
    await reviewPortal(page, "lost-response");
    await reconnect();
    await page.getByLabel("Name", { exact: true }).fill("Typed later");
    await button(page, "Add endpoint").click();
    await expectText(page.getByRole("dialog"), "Your later changes were not saved");
    await reviewPortal(page, "lost-response-secret");
    await expectOneThatVerifies(page, "lost", receiver);
  });

  it("is added once if the button is clicked twice", async () => {
    await using receiver = await startReceiver();
    const page = await openPortal("twice");
    await button(page, "Add endpoint").click();
    await page.getByLabel("Endpoint URL").fill(receiver.url);
    let calls = 0;
    page.on("request", (request) => (calls += Number(request.url().endsWith("/CreateSubscription"))));
    await page.evaluate(`for (const _ of [1, 2]) document.querySelector("[type=submit]").click()`);
    await expectOneThatVerifies(page, "twice", receiver);
    // One preview and one creation.
    expect(calls).toBe(2);
  });
});

it("says that a key exists whose secret was lost with the response", async () => {
  const page = await suite.open("keys");
  await button(page, "New key").first().click();
  await button(page, "Create key").click({ force: true });
  await expectText(page.getByRole("status"), "Enter an ID.");
  await page.getByLabel("ID", { exact: true }).fill("lost");
  await page.getByRole("dialog").getByRole("checkbox").first().check();
  const reconnect = await loseResponse(page, "CreateApiKey");
  await button(page, "Create key").click();
  await expectText(page.getByRole("alert"), "may have been done");
  await reconnect();
  await button(page, "Create key").click();
  await expectText(page.getByRole("alert"), /earlier attempt.*delete the key/);
  await reviewBothWidths(page, "key-lost");
});

it("says that a test event whose response was lost may have been sent", async () => {
  const page = await suite.open("events");
  await button(page, "Send a test event").first().click();
  await page.getByRole("dialog").waitFor();
  const reconnect = await loseResponse(page, "CreateEvent");
  await button(page, "Send").click();
  await expectText(page.getByRole("dialog"), "may have been done");
  await reconnect();
  await button(page, "Send").click();
  await page.getByRole("heading", { name: "Journey" }).waitFor();
});

describe("a subscription", () => {
  it("is saved although it was paused meanwhile, and keeps someone else's edit", async () => {
    const name = await addEndpoint("paused", "Shop", "http://127.0.0.1:1/");
    const page = await suite.open(`subscriptions?name=${name}&edit=1`);
    await page.getByLabel("Description").fill("Mine");
    await operator().subscriptions.pauseSubscription({ name });
    await button(page, "Save changes").click();
    await button(page, "Resume").waitFor();

    const portal = await openPortal("paused", `edit?name=${name}`);
    await portal.getByLabel("Name", { exact: true }).fill("The tenant's");
    const filter = 'type = "com.acme.order.placed"';
    await operator().subscriptions.updateSubscription({ subscription: { name, filter } });
    await button(portal, "Save changes").click();
    await expectText(portal.getByRole("alert"), "Nothing was saved");
    await reviewPortal(portal, "conflict");
    await button(portal, "Save changes").click();
    await button(portal, "Resume").waitFor();
    expect(await endpointsOf("paused")).toMatchObject([{ description: "The tenant's", filter }]);
  });

  it("asks before it replaces a header's value or a secret URL that someone else has saved", async () => {
    await using receiver = await startReceiver();
    const name = await addEndpoint("hidden", "Shop", receiver.url);
    const save = (value: string) =>
      updateWebhook(name, { url: `${receiver.url}/${value}`, secretUrl: true, headers: { "X-Key": value } });
    const lastRequest = async () => {
      await operator().subscriptions.testSubscription({ name });
      const { path, headers } = receiver.requests.at(-1)!;
      return [path.split("/").at(-1), headers["x-key"]];
    };
    await save("first");
    const page = await suite.open(`subscriptions?name=${name}&edit=1`);
    await page.getByLabel("Endpoint URL").fill(`${receiver.url}/mine`);
    await page.getByLabel("Value of header 1").fill("mine");
    await save("theirs");
    await button(page, "Save changes").click();
    await expectText(page, "URL may also have been changed elsewhere");
    await expectText(page, "Headers: X-Key may also have been changed elsewhere");
    await reviewBothWidths(page, "secret-conflict");
    expect(await lastRequest()).toEqual(["theirs", "theirs"]);
    await button(page, "Save changes").click();
    await button(page, "Pause").waitFor();
    expect(await lastRequest()).toEqual(["mine", "mine"]);

    // Without someone else's change, one click saves a new value.
    await button(page, "Edit").click();
    await page.getByLabel("Value of header 1").fill("alone");
    await button(page, "Save changes").click();
    await button(page, "Pause").waitFor();
    expect(await lastRequest()).toEqual(["mine", "alone"]);
  });

  it("keeps the headers that two people add at once", async () => {
    await using receiver = await startReceiver();
    const name = await addEndpoint("headers", "Shop", receiver.url);
    const page = await openPortal("headers", `edit?name=${name}`);
    await page.getByText("Advanced:").click();
    await button(page, "Add header").click();
    await page.getByLabel("Name of header 1").fill("X-Mine");
    await page.getByLabel("Value of header 1").fill("mine");
    await updateWebhook(name, { url: receiver.url, headers: { "X-Theirs": "theirs" } });
    await button(page, "Save changes").click();
    await expectText(page.getByRole("alert"), "The form now has those changes and yours");
    expect(await page.getByLabel("Name of header 2").inputValue()).toBe("X-Theirs");
    await button(page, "Save changes").click();
    await button(page, "Pause").waitFor();
    await operator().subscriptions.testSubscription({ name });
    expect(receiver.requests.at(-1)!.headers).toMatchObject({ "x-mine": "mine", "x-theirs": "theirs" });
  });

  it("asks before it rotates a key that someone else has just rotated", async () => {
    const name = await addEndpoint("rotated", "Shop", "http://127.0.0.1:1/");
    const page = await openPortal("rotated", `endpoint?name=${name}`);
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Rotate signing key…" }).click();
    await page.getByLabel("Type rotate to confirm").waitFor();
    await operator().subscriptions.rotateSecret({ name });
    await confirm(page, "rotate", "Rotate key");
    await expectText(page.getByRole("alert"), "Someone may have replaced the secret already");
    await button(page, "Rotate key").click();
    await button(page, "I have saved it").waitFor();
  });

  it("loses its buttons when it is deleted, and its form keeps the text", async () => {
    const name = await addEndpoint("deleted", "Shop", "http://127.0.0.1:1/");
    const portal = await openPortal("deleted", `edit?name=${name}`);
    await portal.getByLabel("Name", { exact: true }).fill("Kept");
    const page = await suite.open(`subscriptions?name=${name}`, { pollsOften: true });
    await button(page, "Pause").waitFor();
    await operator().subscriptions.deleteSubscription({ name });
    await expectText(page.getByRole("alert"), "does not exist");
    expect(await button(page, "Pause").count()).toBe(0);
    await reviewBothWidths(page, "subscription-gone");

    await button(portal, "Save changes").click();
    await expectText(portal.getByRole("alert"), "This endpoint does not exist");
    expect(await portal.getByRole("alert").textContent()).not.toMatch(INTERNALS);
    expect(await portal.getByLabel("Name", { exact: true }).inputValue()).toBe("Kept");
  });

  it("is confirmed in any case of letters, and the dialog names the tenant and a wrong word", async () => {
    const name = await addEndpoint("typed", "Shop", "http://127.0.0.1:1/");
    const page = await suite.open(`subscriptions?name=${name}`);
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Delete…" }).click();
    await page.getByLabel("Type shop to confirm").fill("delete");
    await expectText(page.getByRole("dialog"), "This is not “shop”.");
    await page.getByRole("dialog", { name: "Delete typed/shop" }).waitFor();
    await expectText(page.getByRole("dialog"), "belongs to the tenant typed");
    await reviewBothWidths(page, "confirm-mistyped");
    await page.getByLabel("Type shop to confirm").fill("Shop ");
    await button(page, "Delete subscription").click();
    await expect.poll(() => endpointsOf("typed")).toEqual([]);
  });

  it("has its empty form rejected in words", async () => {
    const page = await suite.open("subscriptions");
    await button(page, "New subscription").first().click();
    await button(page, "Create subscription").click();
    await expectText(page.getByRole("alert"), "URL: ");
    expect(await page.getByRole("alert").textContent()).not.toMatch(INTERNALS);
    await reviewBothWidths(page, "subscription-empty");
    await page.getByLabel("Endpoint URL").fill("http://a:b@127.0.0.1:1/");
    await button(page, "Create subscription").click();
    await expectText(page.getByRole("alert"), /^The URL must not contain credentials/);
  });
});

it("keeps someone else's change to a tenant", async () => {
  const name = "tenants/limited";
  await operator().tenants.updateTenant({ tenant: { name, displayName: "Before" } });
  const page = await suite.open(`tenants?name=${name}`);
  await button(page, "Edit").click();
  await page.getByLabel("Display name").fill("Mine");
  await operator().tenants.updateTenant({ tenant: { name, limits: { pulls: 7 } } });
  await button(page, "Save changes").click();
  await expect.poll(() => page.getByLabel("Concurrent pulls").inputValue()).toBe("7");
  await reviewBothWidths(page, "tenant-conflict");
  await button(page, "Save changes").click();
  await expect
    .poll(async () => (await operator().tenants.getTenant({ name })).tenant)
    .toMatchObject({ displayName: "Mine", limits: { pulls: 7 } });
});

it("asks before it replaces an inbound webhook's secret that someone else has just replaced", async () => {
  const name = "sources/rotated";
  const source = { scheme: { provider: Provider.GITHUB } };
  await operator().sources.createSource({ sourceId: "rotated", source, secret: "first" });
  const page = await suite.open(`sources?name=${name}`);
  await button(page, "More actions").click();
  await page.getByRole("menuitem", { name: /^Rotate/ }).click();
  await page.getByLabel("New secret", { exact: true }).fill("mine");
  await operator().sources.rotateSourceSecret({ name, secret: "theirs" });
  await button(page, "Rotate secret").click();
  await expectText(page.getByRole("alert"), "Someone may have replaced the secret already");
  await button(page, "Rotate secret").click();
  await expectText(page, "Secret rotated.");
});

it("warns that a rate of 0 locks a tenant out, before it is saved and afterwards", async () => {
  const name = "tenants/locked";
  await operator().tenants.updateTenant({ tenant: { name, displayName: "Locked" } });
  const page = await suite.open(`tenants?name=${name}`);
  await button(page, "Edit").click();
  expect(await page.getByText("A limit of 0").count()).toBe(0);
  await page.getByLabel("Requests per second").fill("0");
  await expectText(page.getByRole("dialog"), "That locks the tenant out");
  await button(page, "Save changes").click();
  await expectText(page.getByRole("main"), "That locks the tenant out");
});

// This comes last, because its subscriptions would fill the lists of the other tests.
it("reads only some of very many tenants' subscriptions for a public type, and says so", async () => {
  const parent = "tenants/many";
  await operator().tenants.updateTenant({ tenant: { name: parent, limits: { subscriptions: 1000 } } });
  const subscription = { destination: { case: "pull", value: {} } } as const;
  for (let n = 0; n <= 600; n += 1)
    await operator().subscriptions.createSubscription({ parent, subscriptionId: `pull-${n}`, subscription });
  const { totalSize } = await operator().subscriptions.listSubscriptions({
    parent: "tenants/-",
    pageSize: 1,
  });
  const page = await suite.open(`event-types?name=eventTypes/${PLACED}`);
  await expectText(page, `The list is incomplete: it leaves ${totalSize - 600} subscription`);
});
