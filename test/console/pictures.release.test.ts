import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Page } from "playwright-core";
import { afterAll, beforeAll, expect, it, vi } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { EVENT_TYPES } from "../../examples/demo/event-types.ts";
import { createWeirClient, RejectDelivery } from "../../sdk/index.ts";
import { expectText } from "../support/console/admin.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { sql } from "../support/server/poison.ts";
import { store } from "./events-traffic.ts";
import { CAPTURED, PLACED, usePortal } from "./portal.ts";

// This stages the pictures of the README, and checks that each shows what its text says. `npm run pictures` also saves them.

const { SITE, suite, operator, addEndpoint } = await usePortal({
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
});
const [INVOICED, SHIPPED] = ["com.acme.invoice.created", "com.acme.parcel.shipped"];
const ORDERS = 8;
const FAILING_ORDER = "order-3";

/** The source and type of yesterday's events, and how many there are in a busy hour. */
const TRAFFIC = [
  ["/shop", PLACED, 34],
  ["/mobile-app", PLACED, 14],
  ["/billing", CAPTURED, 44],
  ["/billing", INVOICED, 42],
  ["/warehouse", SHIPPED, 36],
  ["/shop", "com.acme.customer.registered", 5],
  ["/mobile-app", "com.acme.customer.registered", 8],
] as const;

const exampleOf = (type: string): object | undefined => EVENT_TYPES[type]?.example;
let endpoint: string;
const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());

beforeAll(async () => {
  if (suite.weir === undefined) return;
  const { weir } = suite;
  const history = Array.from({ length: 24 }, (_, hour) =>
    TRAFFIC.flatMap(([source, type, peak]) =>
      Array.from({ length: Math.ceil(peak * (0.6 + 0.4 * Math.cos((hour - 4) / 3.8))) }, (__, n) => ({
        source,
        type,
        time: new Date(Date.now() - (hour * 60 + n + 1) * 60_000),
        data: exampleOf(type),
      })),
    ),
  );
  await store(weir, history.flat());

  const receiver = stack.use(await startReceiver(() => sleep(30 + 120 * Math.random(), 200)));
  const filterOf = (...types: string[]): string => types.map((type) => `type = "${type}"`).join(" OR ");
  endpoint = await addEndpoint("globex", "Production", receiver.url, filterOf(PLACED, CAPTURED, SHIPPED));
  const pull = { case: "pull", value: {} } as const;
  for (const [subscriptionId, filter, destination] of [
    ["billing", filterOf(PLACED), pull],
    ["warehouse", filterOf(CAPTURED), pull],
    ["mail", filterOf(INVOICED, SHIPPED), pull],
    ["crm", filterOf("com.acme.customer.registered"), { case: "webhook", value: { url: receiver.url } }],
  ] as const)
    await operator().subscriptions.createSubscription({
      subscriptionId,
      subscription: { filter, destination },
    });

  const client = createWeirClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  const stop = new AbortController();
  const serve = (name: string, ...effects: string[]) =>
    client.consume(
      name,
      async (event) => {
        const { subject } = event;
        if (event.type === INVOICED && subject === FAILING_ORDER)
          throw new RejectDelivery("SMTP 550 mailbox unavailable");
        for (const type of effects) {
          const about = { id: `${type.split(".")[2]}-${event.id}`, type, source: `/${name}`, subject };
          await client.publish({
            ...about,
            time: new Date(),
            extensions: { tenant: "globex" },
            data: exampleOf(type),
            causedBy: event,
          });
        }
      },
      { name: `${name}-1`, signal: stop.signal },
    );
  const services = [serve("billing", CAPTURED, INVOICED), serve("warehouse", SHIPPED), serve("mail")];
  stack.defer(async () => {
    stop.abort();
    await Promise.all(services);
  });
  const ids = Array.from({ length: ORDERS }, (_, n) => `order-${n + 1}`);
  await store(
    weir,
    ids.map((id) => ({
      id,
      subject: id,
      source: "/shop",
      type: PLACED,
      extensions: { tenant: "globex" },
      data: exampleOf(PLACED),
    })),
  );
  for (const [parent, count] of [
    [endpoint, 3 * ORDERS],
    ["subscriptions/mail", 2 * ORDERS - 1],
  ] as const) {
    const list = () => operator().deliveries.listDeliveries({ parent, state: DeliveryState.DELIVERED });
    await vi.waitUntil(async () => (await list()).deliveries.length === count, 30_000);
  }

  // An attempt cannot be made in the past, so the charts repeat these attempts over the last day.
  await vi.waitUntil(async () => (await sql(weir, "select from delivery.attempt_count")).length > 0, 30_000);
  await sql(
    weir,
    `insert into delivery.attempt_count (time, total_ms, subscription, succeeded, failed, duration_bin)
     select time - n * interval '5 min', total_ms / succeeded * count, subscription, count, 0, duration_bin
     from delivery.attempt_count, generate_series(1, 287) n,
       lateral (select round(succeeded * (0.6 + 0.4 * cos((n - 48) / 45.6)) * (0.2 + random() * 0.8))::int as count) scaled
     where succeeded > 0 and count > 0
     on conflict do nothing`,
  );
}, 120_000);

async function save(page: Page, name: string, width: number, height: number): Promise<void> {
  await page.setViewportSize({ width, height });
  await expect.poll(() => page.getByRole("progressbar").count()).toBe(0);
  await page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))");
  if (process.env["WEIR_SAVE_PICTURES"] === "true")
    await page.screenshot({ path: join(import.meta.dirname, `../../docs/images/${name}.png`) });
}

const SHARP = { pixelRatio: 1.5 };

it("shows the flow, with a subscription that needs attention", async () => {
  const page = await suite.open("", SHARP);
  await expectText(page, "1 thing needs attention");
  await expectText(page.getByRole("region", { name: "Needs attention" }), "Subscription mail");
  await expectText(page.getByRole("region", { name: "Volume" }), SHIPPED);
  await save(page, "flow", 1360, 1052);
});

it("shows the chain of an order, which stopped at a failed mail", async () => {
  const page = await suite.open(`event?name=${encodeURIComponent(`events/%2Fshop:${FAILING_ORDER}`)}`, SHARP);
  await expectText(page, /Stopped at .*SMTP 550/);
  await save(page, "chain", 960, 600);
});

it("shows an endpoint in the portal", async () => {
  const { portalUrl } = await operator().tenants.createTenantToken({ parent: "tenants/globex" });
  const page = await suite.visit(portalUrl.replace("/#", `/endpoint?name=${endpoint}#`), SITE, SHARP);
  await expectText(page.getByRole("table"), "HTTP 200");
  await save(page, "portal", 1520, 950);
});

it("shows the p95 latency of each route as a chart", async () => {
  const routes = { "/checkout": 180, "/search": 90, "/cart": 40 };
  const lastHour = Math.floor(Date.now() / 3_600_000) * 3_600_000;
  const requests = Object.entries(routes).flatMap(([route, usualMs]) =>
    Array.from({ length: 480 }, (_, n) => {
      const isSlow = route === "/checkout" && n >= 120 && n < 180;
      return {
        source: "/api",
        type: "api.request",
        time: new Date(lastHour - (n + 1) * 120_000),
        data: { route, ms: Math.round(usualMs * (isSlow ? 2.5 : 1) * (0.6 + Math.random() ** 4)) },
      };
    }),
  );
  await store(suite.weir, requests);
  const page = await suite.open(`events?filter=${encodeURIComponent("type = api.request")}&stats=1`, SHARP);
  const fields = { "Group by": "hour", "Then by": "data.route", "Percentiles of": "data.ms", Ranks: "95" };
  for (const [label, value] of Object.entries(fields))
    await page.getByLabel(label, { exact: true }).fill(value);
  await page.getByRole("button", { name: "Calculate" }).click();
  await page.getByRole("img", { name: "p95 by hour" }).waitFor();
  await expectText(page, "1,440 events in 48 groups");
  await save(page, "statistics", 1360, 760);
});
