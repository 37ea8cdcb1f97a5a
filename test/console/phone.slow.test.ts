import { type Page, type Request } from "playwright-core";
import { afterAll, beforeAll, expect, it, vi } from "vitest";

import { RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";

import { button } from "../support/console/admin.ts";
import { screenshot } from "../support/console/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { poisonedOutbox } from "../support/outbox/application.ts";
import { publish } from "../support/server/poison.ts";
import { store } from "./events-traffic.ts";
import { usePortal } from "./portal.ts";

/** Names that are too long for one line of a phone, and differ only at the end. */
const long = (kind: string, n: number): string => `order-confirmation-for-customers-in-europe-${kind}-${n}`;
const typeOf = (n: number): string => `com.acme.fulfilment.warehouse.order_confirmation.dispatched.v${n}`;
const SENTENCE = "Sends the confirmation of each order to the customer, and a copy to the shop that sold it";
const OUTBOX = long("outbox", 1);
const TENANT = long("tenant", 1);

const application = await poisonedOutbox();
const receiver = await startReceiver();
// Hooks run in reverse order, so this one runs after Weir has stopped.
afterAll(() => Promise.all([application[Symbol.asyncDispose](), receiver[Symbol.asyncDispose]()]));
const { suite, operator, openPortal, addEndpoint } = await usePortal({
  WEIR_OUTBOXES: `${OUTBOX}=${application.relayUrl}`,
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
});

const until = (isDone: () => Promise<unknown>) => vi.waitUntil(isDone, { timeout: 30_000, interval: 20 });

beforeAll(async () => {
  if (suite.weir === undefined) return;
  const { apiKeys, deadLetters, deliveries, erasures, eventTypes, sources, subscriptions } = operator();
  receiver.respond = (_, response) => void response.writeHead(400).end(`${SENTENCE}: ${typeOf(1)}`);
  const description = SENTENCE;
  const failing: string[] = [];
  for (const n of [1, 2]) {
    const [url, filter] = [`${receiver.url}/${long("path", n)}`, `type = "${typeOf(1)}"`];
    const schema = JSON.stringify({ type: "object", properties: { [long("field", n)]: { description } } });
    await eventTypes.updateEventType({
      eventType: { name: `eventTypes/${typeOf(n)}`, description, schema, public: true },
    });
    await apiKeys.createApiKey({
      apiKeyId: long("key", n),
      apiKey: { description, scopes: [`events.read:${typeOf(n)}`, "keys.write"] },
    });
    const sourceId = long("source", n);
    const scheme = { provider: Provider.TOKEN, header: "X-Token" };
    await sources.createSource({
      sourceId,
      source: { description, scheme, locations: { id: "body:id" } },
      secret: "right",
    });
    for (const token of ["right", "wrong"])
      await fetch(`${suite.weir.baseUrl}/v1/inbound/${sourceId}`, {
        method: "POST",
        body: JSON.stringify({ id: long("request", n) }),
        headers: { "x-token": token, "content-type": "application/json" },
      });
    for (const [kind, settings] of [
      ["webhook", { destination: { case: "webhook", value: { url } } }],
      ["pull", { destination: { case: "pull", value: {} } }],
      ["expecting", { expect: { filter: `type = "${typeOf(3)}"`, within: { seconds: 3_600n } } }],
    ] as const)
      await subscriptions.createSubscription({
        subscriptionId: long(kind, n),
        subscription: { description, filter, ...settings },
      });
    failing.push(
      `subscriptions/${long("webhook", n)}`,
      await addEndpoint(TENANT, long("hook", n), url, filter),
    );
  }
  await store(
    suite.weir,
    [1, 2].map((n) => ({
      id: long("event", n),
      type: typeOf(1),
      source: `/${long("shop", n)}`,
      subject: long("subject", n),
      extensions: { tenant: TENANT },
      data: { [long("field", n)]: SENTENCE },
    })),
  );
  await publish(suite.weir, [{ value: Buffer.from(SENTENCE) }]);
  const subscription = `subscriptions/${long("pull", 1)}`;
  const pulled = await deliveries.pullDeliveries({ subscription });
  await deliveries.rejectDeliveries({ subscription, ackIds: [pulled.deliveries[0]!.ackId], error: SENTENCE });
  await deliveries.recoverDeliveries({
    subscription: `subscriptions/${long("pull", 2)}`,
    mode: RecoveryMode.ALL,
    since: { seconds: 0n },
    filter: `subject = "${long("subject", 1)}"`,
    dryRun: false,
  });
  await erasures.startErasure({
    filter: `source = "/sources/${long("source", 2)}"`,
    reason: SENTENCE,
    dryRun: false,
    cancelDeliveries: true,
  });
  await until(async () => (await deadLetters.listDeadLetters({})).deadLetters.length === 1);
  await deadLetters.startRedrive({ dryRun: false });
  await until(async () => (await deadLetters.listRedrives({})).redrives[0]?.state === RedriveState.COMPLETED);
  for (const parent of failing)
    await until(
      async () =>
        (await deliveries.listDeliveries({ parent, state: DeliveryState.FAILED })).deliveries.length === 2,
    );
}, 60_000);

/**
 * Code for the page, which describes each element that cuts text off, scrolls sideways or leaves text only a sliver. A field
 * scrolls with its cursor, a hex dump needs its columns, and the list of events has rows of one height, whose names keep their ends.
 */
const FIND_FAULTS = `[...document.querySelectorAll(document.querySelector(".overlay") ? ".overlay, .overlay *" : "html, body *")].flatMap((element) => {
  if (!element.checkVisibility({ visibilityProperty: true })) return [];
  if (element.closest("input, textarea, select, svg, .cm-editor, .admin-hex, .visually-hidden")) return [];
  const { overflowX, overflowY, direction } = getComputedStyle(element);
  if (direction === "rtl" && element.closest(".event-row")) return [];
  const { scrollWidth, clientWidth, scrollHeight, clientHeight } = element;
  const hasText = [...element.childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim() !== "");
  const { width, height } = element.getBoundingClientRect();
  const fault =
    (scrollWidth > clientWidth + 1 && (hasText || overflowX !== "visible" || element.matches("html")) && "too wide") ||
    (scrollHeight > clientHeight + 2 && overflowY === "hidden" && "too high") ||
    (hasText && width < 60 && height > 2 * width && height > 50 && "squeezed");
  return fault ? [fault + ": " + element.localName + "." + element.className + " " + element.textContent.trim().slice(0, 60)] : [];
})`;

/** An event or a type that is not one of those with long names. */
const SHORT_NAME = /name=event(s|Types)%2F(?!.*(europe-event|fulfilment))/;

/** What two addresses of the same page have in common. */
function kindOf(address: string): string {
  const { pathname, searchParams } = new URL(address, "http://weir");
  // Of an id, only the kind of subscription matters.
  const name = searchParams
    .get("name")
    ?.split("/")
    .filter((_, index) => index % 2 === 0)
    .join("/");
  const kind = /-(webhook|pull|expecting)-/.exec(address)?.[1];
  const view = ["edit", "new", "tab"].filter((key) => searchParams.has(key));
  return [pathname, name, name?.startsWith("subscriptions") && kind, ...view].filter(Boolean).join(" ");
}

/** Follows links to one page of each kind, and opens each tab and dialog there. Returns the kinds, and expects no faults. */
async function crawl(page: Page, ...unlinked: string[]): Promise<string[]> {
  const pending = new Set<Request>();
  page.on("request", (request) => void pending.add(request));
  page.on("requestfinished", (request) => void pending.delete(request));
  page.on("requestfailed", (request) => void pending.delete(request));
  await page.setViewportSize({ width: 390, height: 844 });
  await page.getByRole("heading", { level: 1 }).waitFor();
  const queue = new Map([page.url(), ...unlinked].map((address) => [kindOf(address), address]));
  const faults: string[] = [];

  async function inspect(view: string): Promise<void> {
    const isLoaded = `new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() =>
      done(document.querySelector("h1")?.checkVisibility() && !document.querySelector(".skeleton")))))`;
    await until(async () => (await page.evaluate(isLoaded)) && pending.size === 0);
    faults.push(...new Set((await page.evaluate<string[]>(FIND_FAULTS)).map((fault) => `${view}: ${fault}`)));
    const links = `[...document.querySelectorAll("a[href^='/" + location.pathname.split("/")[1] + "']:not([target])")].map(({ href }) => href)`;
    for (const link of await page.evaluate<string[]>(links))
      if (!SHORT_NAME.test(link) && !queue.has(kindOf(link))) queue.set(kindOf(link), link);
    await screenshot(page, `phone${view.replaceAll(/\W+/g, "-")}`);
  }

  async function closeDialog(view: string): Promise<void> {
    const plan = page.locator(".dialog button:not([aria-disabled])").filter({ hasText: "Review plan" });
    if ((await plan.count()) > 0) {
      await plan.click();
      await inspect(`${view} plan`);
    }
    await page.keyboard.press("Escape");
    await page.locator(".overlay").waitFor({ state: "detached" });
  }

  const opened = new Set<string>();
  for (const [kind, address] of queue) {
    await page.evaluate(`history.pushState(null, "", ${JSON.stringify(address)})`);
    await inspect(kind);
    const main = page.locator("main");
    const dialogs = main
      .locator("button:not([aria-disabled], [aria-haspopup=menu])")
      .filter({ hasText: /…$|^New (?!subscription)/ });
    const tabs = main.locator(".segmented[aria-label=View] [aria-pressed=false]");
    for (const label of [...(await dialogs.allTextContents()), ...(await tabs.allTextContents())]) {
      const key = `${kind.split(" ")[0]} ${label}`;
      if (opened.has(key)) continue;
      opened.add(key);
      await main.locator("button").filter({ hasText: label }).first().dispatchEvent("click");
      const isDialog = /…$|^New /.test(label);
      if (isDialog) await page.locator(".overlay").waitFor();
      await inspect(`${kind} ${label}`);
      if (isDialog) await closeDialog(`${kind} ${label}`);
    }
  }
  expect.soft(faults).toEqual([]);
  return [...queue.keys()].toSorted();
}

it("shows every page of the console at 390 px without clipped text or sideways scrolling", async () => {
  expect(
    await crawl(
      await suite.open(""),
      "/console/subscriptions?new=1",
      `/console/subscriptions?name=subscriptions/${long("webhook", 1)}&edit=1`,
    ),
  ).toEqual(
    expect.arrayContaining(
      [
        "",
        "api",
        "audit auditEntries",
        "consumers consumers",
        "dead-letters deadLetters",
        "dead-letters redrives tab",
        "erasures erasures",
        "event events",
        "event-types eventTypes",
        "events",
        "keys",
        "outboxes outboxes/entries",
        "sources sources",
        ...["webhook", "pull", "expecting"].map((kind) => `subscriptions subscriptions/deliveries ${kind}`),
        "tenants tenants",
      ].map((kind) => `/console/${kind}`),
    ),
  );
});

it("shows the time range's popover and a table of many statistics at 390 px", async () => {
  const page = await suite.open("events");
  await page.setViewportSize({ width: 390, height: 844 });
  await page.getByRole("button", { name: "Time range" }).click();
  await button(page, "Apply").waitFor();
  await screenshot(page, "phone-time-range");
  expect.soft(await page.evaluate(FIND_FAULTS)).toEqual([]);
  await page.keyboard.press("Escape");

  await button(page, "Group and sum").click();
  const fields = { "Group by": "type", Sum: "data.total", "Percentiles of": "data.total" };
  for (const [label, value] of Object.entries(fields))
    await page.getByLabel(label, { exact: true }).fill(value);
  await button(page, "Calculate").click();
  await page.getByRole("table", { name: "Groups" }).scrollIntoViewIfNeeded();
  await screenshot(page, "phone-statistics");
  expect(await page.evaluate(FIND_FAULTS)).toEqual([]);
});

it("shows every page of the portal at 390 px without clipped text or sideways scrolling", async () => {
  expect(await crawl(await openPortal(TENANT), "/portal/edit")).toEqual(
    expect.arrayContaining(
      [
        "deliveries",
        "delivery tenants/subscriptions/deliveries",
        "edit tenants/subscriptions",
        "endpoint tenants/subscriptions",
        "event events",
        "reference",
      ].map((kind) => `/portal/${kind}`),
    ),
  );
});
