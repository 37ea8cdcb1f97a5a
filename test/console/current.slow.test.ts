import { type Page } from "playwright-core";
import { describe, expect, test } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { createWeirClient } from "../../sdk/index.ts";
import {
  button,
  confirm,
  expectNeedsScope,
  expectText,
  goTo,
  reviewBothWidths,
  rows,
} from "../support/console/admin.ts";
import { screenshot } from "../support/console/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { erase } from "../support/erasures/fixture.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { rows as eventRows, panel, param, untilTotal } from "./events.ts";
import { store } from "./events-traffic.ts";
import { CAPTURED, PLACED, reviewPortal, usePortal } from "./portal.ts";

// What is on the screen is what is applied, it is current, and it is there for every token that may read it.

const { suite, operator, openPortal, send, addEndpoint, countOf } = await usePortal({
  WEIR_CIRCUIT_PROBE_DELAY: "5m",
});

const openEvents = (params: Record<string, string>, scope?: string) =>
  suite.open(`events?${String(new URLSearchParams(params))}`, scope === undefined ? {} : { scope });

describe("the Events page", () => {
  test("applies a filter that was typed without Enter to whatever is used next", async () => {
    await store(
      suite.weir,
      ["a", "b", "c"].map((id) => ({ id, source: "/typed", type: "typed.thing" })),
    );
    const page = await openEvents({ filter: 'source = "/typed"' });
    await untilTotal(page, 3);
    await page.keyboard.press("/");
    await page.locator(".cm-focused").waitFor();
    const box = page.getByRole("textbox", { name: "Filter" });
    const type = async (filter: string): Promise<void> => {
      await box.press("ControlOrMeta+a");
      await box.press("Backspace");
      await page.keyboard.insertText(filter);
    };
    const slowly = { delay: 300 };

    await type('id = "a"');
    await button(page, "Send these to…").click(slowly);
    await expectText(page.getByRole("dialog"), 'id = "a"');
    await button(page, "Cancel").click();
    await untilTotal(page, 1);

    await type('id = "b"');
    await page.getByRole("group", { name: "Type" }).getByTitle("typed.thing").click(slowly);
    await expect.poll(() => param(page, "filter")).toBe('id = "b" AND type = "typed.thing"');

    await type('id = "c"');
    await page.getByRole("button", { name: /^Time range/ }).press("Enter");
    await button(page, "Last hour").click();
    expect([param(page, "filter"), param(page, "from")]).toEqual(['id = "c"', "now-1h"]);

    await type('idd = "a"');
    await button(page, "Send these to…").click();
    for (const name of ["Send these to…", "Export"])
      expect(await button(page, name).getAttribute("aria-description")).toContain('Unknown field "idd"');
    expect(await page.getByRole("dialog").count()).toBe(0);
    await expectText(page, "Correct the search to see events");
    expect([await eventRows(page).count(), await page.getByRole("alert").count()]).toEqual([0, 0]);
    await type('id = "a"');
    await box.press("Enter");
    await untilTotal(page, 1);
  });

  test("keeps a tail's rows and position while an event is open, and when a column is added", async () => {
    const publish = (from: number, length: number) =>
      store(
        suite.weir,
        Array.from({ length }, (_, n) => ({
          id: `${from + n}`,
          source: "/kept",
          subject: "one-key",
          data: `{"n":"value ${from + n}"}`,
        })),
      );
    const page = await openEvents({ filter: 'source = "/kept"', live: "1", columns: "id" });
    const size = () =>
      expect.poll(async () => Number(await page.getByRole("table").getAttribute("aria-rowcount")) - 1);
    await expectText(page, "Waiting for events");
    await publish(0, 70);
    await size().toBe(70);
    await eventRows(page).nth(2).click();
    await panel(page, "Journey").waitFor();
    await publish(70, 80);
    await page.goBack();
    await button(page, "80 new events").waitFor();
    expect(await page.locator("[role=row][aria-current] [data-column=id]").textContent()).toBe("67");
    await reviewBothWidths(page, "tail-kept");
    await button(page, "80 new events").click();
    await size().toBe(150);

    await button(page, "Columns").click();
    await page.getByLabel("Add a column").fill("data.n");
    await page.keyboard.press("Enter");
    await page.keyboard.press("Escape");
    await expectText(page, "value 149");
    await publish(150, 1);
    await expectText(page, "value 150");
    await size().toBe(151);
  });

  test("says how old its results are, and refreshes them", async () => {
    await store(suite.weir, [{ id: "1", source: "/aged" }]);
    const page = await openEvents({ filter: 'source = "/aged"' });
    await page.clock.install();
    await page.reload();
    await untilTotal(page, 1);
    await store(suite.weir, [{ id: "2", source: "/aged" }]);
    expect(await button(page, "Refresh").count()).toBe(0);
    await page.clock.fastForward("03:00");
    await expectText(panel(page, "Results"), "Loaded 3 min");
    await reviewBothWidths(page, "events-age");
    await button(page, "Refresh").click();
    await untilTotal(page, 2);
    await button(page, "Refresh").waitFor({ state: "detached" });
  });

  test("works with a narrow scope, and says what needs the full one", async () => {
    await store(
      suite.weir,
      ["narrow.mine", "narrow.other"].map((type) => ({ id: type, type, source: "/narrow" })),
    );
    const page = await openEvents({}, "events.read:narrow.mine subscriptions.write");
    await untilTotal(page, 1);
    await expectText(page, "Your token can read only these types: narrow.mine");
    await expectNeedsScope(page, "Send these to…", "full events.read");
    await reviewBothWidths(page, "events-narrow");
    await eventRows(page).first().click();
    await expectText(panel(page, "Attributes"), "/narrow");
    await expectText(panel(page, "Journey"), "full events.read scope");
    await reviewBothWidths(page, "event-narrow");
    expect(await page.getByRole("alert").count()).toBe(0);
  });
});

describe("tenants", () => {
  test("the list refreshes, and leads to a new tenant whose id begins another's", async () => {
    const page = await suite.open("tenants?query=glob", { pollsOften: true });
    await expectText(page, "No tenant matches");
    await operator().tenants.createTenantToken({ parent: "tenants/globex" });
    await expectText(rows(page, "Tenants"), "globex");
    await reviewBothWidths(page, "tenants-unlisted");
    await page.getByRole("link", { name: "Go to the tenant glob" }).click();
    await page.getByRole("heading", { name: "glob", exact: true }).waitFor();
  });

  test("their subscriptions can be reached without tenants.read", async () => {
    await using receiver = await startReceiver();
    await addEndpoint("hooli", "Production", receiver.url);
    const page = await suite.open("", { scope: "subscriptions.read" });
    await expectText(page, "does not have the events.read scope");
    const links = page.locator("main").getByRole("link");
    expect(await links.allTextContents()).toEqual(["Go to Subscriptions"]);
    await links.click();
    await expectText(page, "You have no subscriptions of your own");
    await reviewBothWidths(page, "subscriptions-of-tenants");
    await button(page, "Show those of all tenants").click();
    await expectText(rows(page, "Subscriptions"), "hooli");
    await button(page, "Tenant: All tenants").click();
    await expectText(page, "tenants.read");
    await page.getByLabel("Tenant ID").fill("hooli");
    await button(page, "The ID “hooli”").waitFor();
    await screenshot(page, "tenant-picker-unlisted");
    await button(page, "The ID “hooli”").click();
    expect(param(page, "tenant")).toBe("hooli");
  });
});

describe("the portal", () => {
  test("says that a delivery's event was erased", async () => {
    await using receiver = await startReceiver();
    const parent = await addEndpoint("forgotten", "Production", receiver.url);
    await send("forgotten", PLACED, "gone");
    await countOf(parent, DeliveryState.DELIVERED).toBe(1);
    const [delivery] = (await operator().deliveries.listDeliveries({ parent })).deliveries;
    await erase(operator(), 'id = "gone"');
    const page = await openPortal("forgotten", `delivery?name=${delivery!.name}`);
    await expectText(panel(page, "Request"), "data was erased");
    await reviewBothWidths(page, "portal-erased-delivery");
  });

  test("sends the waiting retries of the chosen types", async () => {
    let status = 503;
    await using receiver = await startReceiver(() => status);
    const { subscription } = await operator().subscriptions.createSubscription({
      parent: "tenants/waiting",
      subscriptionId: "production",
      subscription: {
        destination: { case: "webhook", value: { url: receiver.url } },
        retry: { delays: [{ seconds: 3_600n }] },
      },
    });
    const { name } = subscription!;
    await send("waiting", PLACED, "placed");
    await send("waiting", CAPTURED, "captured");
    await countOf(name, DeliveryState.RETRYING).toBe(2);
    status = 200;
    const page = await openPortal("waiting", `endpoint?name=${name}`);
    await button(page, "Send missed…").click();
    await page.getByRole("checkbox", { name: "All events" }).uncheck();
    await page.getByRole("checkbox", { name: CAPTURED }).check();
    await button(page, "Review plan").click();
    await expectText(page, "We will resend 1 failed delivery.");
    await reviewBothWidths(page, "portal-waiting-plan");
    await button(page, "Send").click();
    await countOf(name, DeliveryState.DELIVERED).toBe(1);
    const { deliveries } = await operator().deliveries.listDeliveries({
      parent: name,
      state: DeliveryState.RETRYING,
    });
    expect(deliveries).toMatchObject([{ eventType: PLACED, attemptCount: 1 }]);
  });
});

describe("a retry while the circuit is open", () => {
  /** Opens the circuit of a new endpoint, lets all its deliveries fail for good or wait, and then repairs it. */
  async function openCircuit(tenant: string, receiver: Receiver, maxAttempts: number): Promise<string> {
    receiver.respond = (_, response) => void response.writeHead(500).end();
    const { subscription } = await operator().subscriptions.createSubscription({
      parent: `tenants/${tenant}`,
      subscriptionId: "production",
      subscription: {
        destination: { case: "webhook", value: { url: receiver.url } },
        retry: { delays: [{ seconds: 3_600n }], maxAttempts },
      },
    });
    const { name } = subscription!;
    await send(tenant, PLACED, ...["1", "2", "3", "4", "5"].map((n) => `${tenant}-${n}`));
    await countOf(name, maxAttempts === 1 ? DeliveryState.FAILED : DeliveryState.RETRYING).toBe(5);
    await expect
      .poll(
        async () => (await operator().subscriptions.getSubscription({ name })).subscription?.condition?.code,
      )
      .toBe("CIRCUIT_OPEN");
    receiver.respond = (_, response) => void response.end();
    return name;
  }
  const NEXT_PROBE = /The circuit is open.* The next probe is due at \d{4}-/;

  test("says when the next probe is due, for all retries and for one, and offers to send now", async () => {
    await using receiver = await startReceiver();
    const name = await openCircuit("retried", receiver, 2);
    const { deliveries } = await operator().deliveries.listDeliveries({ parent: name });
    const page = await suite.open(`subscriptions?name=${deliveries[0]!.name}`);
    const toast = page.locator(".toast");
    await button(page, "Retry now").click();
    await expectText(toast, NEXT_PROBE);
    await button(page, "Send now").waitFor();
    await page.getByRole("link", { name: "retried/production" }).click();
    await button(page, "Recover…").waitFor();
    await button(page, "Retry now").click();
    await expectText(toast, "Retries brought forward: 4.");
    expect(await toast.textContent()).toMatch(NEXT_PROBE);
    expect(await toast.textContent()).not.toContain("resume");
    await button(page, "Send now").click();
    await countOf(name, DeliveryState.DELIVERED).toBe(5);
  });

  test("says the same before and after a recovery", async () => {
    await using receiver = await startReceiver();
    const name = await openCircuit("recovered", receiver, 1);
    const page = await suite.open(`subscriptions?name=${name}`, { pollsOften: true });
    await button(page, "Recover…").click();
    await button(page, "Review plan").click();
    await expectText(page.getByRole("dialog"), NEXT_PROBE);
    await confirm(page, "recover", "Start recovery");
    await expectText(rows(page, "Recoveries"), "Completed");
    await reviewBothWidths(page, "recovery-held");
    await button(page.locator(".notice").filter({ hasText: NEXT_PROBE }), "Send now").click();
    await countOf(name, DeliveryState.DELIVERED).toBe(5);
  });

  test("says the same in the portal, in its words", async () => {
    await using receiver = await startReceiver();
    const name = await openCircuit("customer", receiver, 1);
    const { deliveries } = await operator().deliveries.listDeliveries({ parent: name });
    const page = await openPortal("customer", `delivery?name=${deliveries[0]!.name}`);
    await button(page, "Retry now").click();
    await expectText(page.locator(".toast"), /trial request succeeds. The next one is due at/);
    await reviewPortal(page, "delivery-held");
    await button(page, "Send now").click();
    await countOf(name, DeliveryState.DELIVERED).toBe(1);
  });
});

test("signing out signs out the other tabs, also one that is on another page meanwhile", async () => {
  const first = await suite.open("keys");
  const account = (tab: Page) => tab.getByRole("button", { name: /^Account and settings/ });
  const signIn = async (tab: Page): Promise<Page> => {
    await tab.goto(`${suite.weir.baseUrl}/console/keys#token=${await suite.weir.token()}`);
    await account(tab).waitFor();
    return tab;
  };
  const [second, away] = [
    await signIn(await first.context().newPage()),
    await signIn(await first.context().newPage()),
  ];
  await away.goto(`${suite.weir.baseUrl}/healthz`);
  await account(first).click();
  await button(first, "Sign out").click();
  for (const tab of [first, second]) await expectText(tab, "Sign in to Weir");
  await away.goBack();
  await expectText(away, "Sign in to Weir");
  expect(await away.evaluate("Object.keys(sessionStorage)")).toEqual([]);

  await signIn(away);
  await away.reload();
  await account(away).waitFor();
});

test("the list of one error names the error, and follows its deliveries", async () => {
  const { subscriptions, deliveries } = operator();
  const subscription = "subscriptions/failing";
  await subscriptions.createSubscription({
    subscriptionId: "failing",
    subscription: { filter: 'source = "/failing"', destination: { case: "pull", value: {} } },
  });
  await store(suite.weir, [{ id: "1", source: "/failing" }]);
  const {
    deliveries: [pulled],
  } = await deliveries.pullDeliveries({ subscription, wait: { seconds: 10n } });
  await deliveries.rejectDeliveries({
    subscription,
    ackIds: [pulled!.ackId],
    error: "The index is read-only",
  });
  const page = await suite.open(`subscriptions?name=${subscription}`, { pollsOften: true });
  await panel(page, "What is failing").getByRole("link", { name: "List" }).click();
  await expectText(page, "Only deliveries with the error “The index is read-only”.");
  await reviewBothWidths(page, "error-list");
  await button(page, "Retry these…").click();
  await expectText(page.getByRole("dialog"), "Selected by error “The index is read-only”");
  await screenshot(page, "error-plan");
  await page.keyboard.press("Escape");
  await deliveries.retryDelivery({ name: pulled!.name });
  await expectText(page, "No delivery matches these filters");
  await expectText(page, "Only deliveries with the error “The index is read-only”.");
});

test("dead letters show their events, and a replayed conflict links to its new event", async () => {
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  const time = new Date();
  for (const id of ["order-1", "order-2"])
    for (const total of [1, 2])
      await weir.publish({ source: "/twice", type: "twice", id, subject: `of-${id}`, time, data: { total } });
  const page = await suite.open("dead-letters", { pollsOften: true });
  const row = rows(page, "Dead letters").filter({ hasText: "of-order-2" });
  await expectText(row, /^order-2 \/twice$/);
  await reviewBothWidths(page, "conflicts");
  await row.getByRole("checkbox").check();
  await button(page, "Replay 1 selected…").click();
  await expectText(rows(page, "Plan"), /^order-2 \/twice$/);
  await page.keyboard.press("Escape");
  const { deadLetters } = await operator().deadLetters.listDeadLetters({ filter: 'id = "order-2"' });
  await operator().deadLetters.replayDeadLetters({ names: [deadLetters[0]!.name], dryRun: false });
  await page.getByLabel("State").selectOption("all");
  await row.getByRole("link").click();
  const link = page.getByRole("link", { name: /^order-2-conflict-/ });
  await link.waitFor();
  await reviewBothWidths(page, "conflict-replayed");
  await link.click();
  await page.getByRole("button", { name: "total: 2" }).waitFor();
});

test("the audit log is searched by user, and has the changes that lacked a scope", async () => {
  const leaked = createClients(
    suite.weir.baseUrl,
    await suite.weir.token({ sub: "leaked", scope: "events.write" }),
  );
  await rejectionOf(leaked.subscriptions.deleteSubscription({ name: "subscriptions/any" }));
  const page = await suite.open("", { pollsOften: true });
  await goTo(page, "Audit log");
  await page.getByLabel("Search by user").fill("LEAK");
  await page.keyboard.press("Enter");
  await expect
    .poll(() => rows(page, "Audit entries").allTextContents())
    .toEqual([expect.stringMatching(/leaked.*Delete subscription.*Unknown.*SCOPE_MISSING/)]);
  await reviewBothWidths(page, "audit-user");
  await rows(page, "Audit entries").getByRole("link").click();
  await expectText(page.getByRole("dialog"), "rejected before its request was read");
});
