import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { type Page } from "playwright-core";
import { afterAll, beforeAll, expect } from "vitest";

import { type DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { EVENT_TYPES } from "../../examples/demo/event-types.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { review } from "../support/console/admin.ts";
import { type ConsoleSuite, HOSTILE_HTML, screenshot, useConsole } from "../support/console/fixture.ts";

const LOGO = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 28 28"><rect width="28" height="28" rx="8" fill="#7048e8"/><path d="M8 20l6-12 6 12" fill="none" stroke="#fff" stroke-width="3"/></svg>`;
export const PLACED = "com.acme.order.placed";
export const CAPTURED = "com.acme.payment.captured";

/** A Weir with a portal and a browser, shared by the tests of one file. */
export interface PortalSuite {
  /** The origin of the operator's site. */
  readonly SITE: string;
  readonly suite: ConsoleSuite;
  readonly operator: () => Clients;
  readonly openPortal: (tenant: string, path?: string, readOnly?: boolean) => Promise<Page>;
  /** Sends one event for each id, and waits until they are stored. */
  readonly send: (tenant: string, type: string, ...ids: readonly string[]) => Promise<void>;
  /** Adds an endpoint that gives up after one attempt if it gets a 4xx status. Returns its name. */
  readonly addEndpoint: (
    tenant: string,
    description: string,
    url: string,
    filter?: string,
  ) => Promise<string>;
  readonly countOf: (parent: string, state: DeliveryState) => ReturnType<typeof expect.poll<number>>;
}

/** Starts a branded Weir with public types, and the operator's site, for the tests of the calling file. */
export async function usePortal(env: Readonly<Record<string, string>> = {}): Promise<PortalSuite> {
  /** The operator's site. It has the logo, and a page that frames the address in its query and notes its messages. */
  const site = createServer(({ url = "" }, response) => {
    if (url === "/logo.svg")
      return void response.writeHead(200, { "content-type": "image/svg+xml" }).end(LOGO);
    const source = new URL(url, "http://site").searchParams.get("frame") ?? "";
    response
      .writeHead(200, { "content-type": "text/html" })
      .end(
        `<iframe src="${source}"></iframe><script>onmessage = ({ data }) => (document.title = data.type)</script>`,
      );
  });
  await once(site.listen(0, "127.0.0.1"), "listening");
  const SITE = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;

  const suite = useConsole({
    env: {
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
      WEIR_PORTAL_NAME: "Acme",
      WEIR_PORTAL_LOGO_URL: `${SITE}/logo.svg`,
      WEIR_PORTAL_COLOR: "#7048e8",
      WEIR_PORTAL_RETURN_URL: `${SITE}/settings`,
      WEIR_PORTAL_FRAME_ORIGINS: SITE,
      ...env,
    },
  });
  let operator: Clients;
  beforeAll(async () => {
    if (suite.weir === undefined) return;
    operator = createClients(suite.weir.baseUrl, await suite.weir.token());
    for (const [type, { schema, example, ...rest }] of Object.entries(EVENT_TYPES)) {
      const texts = { schema: JSON.stringify(schema), example: JSON.stringify(example) };
      await operator.eventTypes.updateEventType({
        eventType: { name: `eventTypes/${type}`, ...rest, ...texts },
      });
    }
  }, 60_000);
  afterAll(() => site[Symbol.asyncDispose]());

  async function openPortal(tenant: string, path = "", readOnly = false): Promise<Page> {
    const { portalUrl } = await operator.tenants.createTenantToken({ parent: `tenants/${tenant}`, readOnly });
    return suite.visit(portalUrl.replace("/#", `/${path}#`), SITE);
  }

  async function send(tenant: string, type: string, ...ids: readonly string[]): Promise<void> {
    const data = `{"total":119.99,"number":12345678901234567890,"note":${JSON.stringify(HOSTILE_HTML)}}`;
    const attributes = { tenant, type, source: "/shop", datacontenttype: "application/json" };
    const events = ids.map((id) => toMessage(sketch({ ...attributes, id, subject: `orders/${id}` }, data)));
    await operator.ingest.batchCreateEvents({ events, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
  }

  async function addEndpoint(tenant: string, description: string, url: string, filter = ""): Promise<string> {
    const destination = { case: "webhook", value: { url, format: WebhookFormat.JSON } } as const;
    const { subscription } = await operator.subscriptions.createSubscription({
      parent: `tenants/${tenant}`,
      subscriptionId: description.toLowerCase(),
      subscription: { description, filter, destination },
    });
    return subscription!.name;
  }

  const countOf = (parent: string, state: DeliveryState) =>
    expect.poll(async () => (await operator.deliveries.listDeliveries({ parent, state })).deliveries.length);

  return { SITE, suite, operator: () => operator, openPortal, send, addEndpoint, countOf };
}

/** Reviews a view, which must not name Weir or its internals, nor be wider than a phone. */
export async function reviewPortal(page: Page, name: string): Promise<void> {
  await review(page, `portal-${name}`);
  // A request is shown as it is sent, with Weir's user agent.
  const internals = page
    .getByText(/weir|kafka|event log|\blane|circuit|subscription/i)
    .and(page.locator(":not(pre, pre *)"));
  expect(await internals.allInnerTexts()).toEqual([]);
  await page.setViewportSize({ width: 375, height: 800 });
  await expect.poll(() => page.evaluate("document.documentElement.scrollWidth")).toBeLessThanOrEqual(375);
  await screenshot(page, `portal-${name}-phone`);
  await page.setViewportSize({ width: 1440, height: 900 });
}
