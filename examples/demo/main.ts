import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { causeDeadLetters } from "./dead-letters.ts";
import { EVENT_TYPES } from "./event-types.ts";
import { runServices } from "./services.ts";
import { sendStripeEvents } from "./stripe.ts";

// `npm start -- --demo` runs this beside `weir generate`, so that every page of the console has something to show.

const {
  WEIR_URL: baseUrl,
  WEIR_TOKEN: token,
  WEIR_DATABASE_URL: databaseUrl,
  WEIR_OUTBOXES: outboxes,
} = process.env;

/** The customers whose orders `weir generate` sends. */
const TENANTS = { globex: "Globex", initech: "Initech", hooli: "Hooli" };

const FAILURE_RATES: Readonly<Record<string, number>> = { "/steady": 0, "/flaky": 0.3 };

const receiver = createServer((request, response) => {
  request.resume();
  const fails = Math.random() < (FAILURE_RATES[request.url ?? ""] ?? 1);
  const respond = (): void =>
    void response.writeHead(fails ? 503 : 200).end(fails ? "upstream timed out" : "ok");
  setTimeout(respond, 20 + Math.random() * 150);
});
await once(receiver.listen(0, "127.0.0.1"), "listening");
const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;

/** A busy Weir answers with 503, so that is retried for a while. */
async function call(method: string, request: object, retries = 30): Promise<Response> {
  const response = await fetch(`${baseUrl}/weir.v1.${method}`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: JSON.stringify(request),
  });
  if (response.status !== 503 || retries === 0) return response;
  await response.body?.cancel();
  await sleep(1_000);
  return call(method, request, retries - 1);
}

/** The receiver's port changes with every start, so a subscription from an earlier start is updated. */
async function subscribe(id: string, subscription: object, parent = ""): Promise<void> {
  let response = await call("SubscriptionService/CreateSubscription", {
    parent,
    subscriptionId: id,
    subscription,
  });
  if (response.status === 409)
    response = await call("SubscriptionService/UpdateSubscription", {
      subscription: { ...subscription, name: `${parent && `${parent}/`}subscriptions/${id}` },
    });
  if (!response.ok) throw new Error(`The subscription ${id} could not be set up: ${await response.text()}`);
}

/** The secret is new with every start, so a source from an earlier start is rotated. */
async function createStripeSource(id: string, secret: string): Promise<void> {
  const source = { description: "Demo: webhooks from Stripe", scheme: { provider: "PROVIDER_STRIPE" } };
  let response = await call("SourceService/CreateSource", { sourceId: id, source, secret });
  if (response.status === 409)
    response = await call("SourceService/RotateSourceSecret", {
      name: `sources/${id}`,
      secret,
      overlap: "0s",
    });
  if (!response.ok) throw new Error(`The source ${id} could not be set up: ${await response.text()}`);
}

for (const [type, { schema, example, ...rest }] of Object.entries(EVENT_TYPES)) {
  const name = `eventTypes/${type}`;
  const current = (await (await call("EventTypeService/GetEventType", { name })).json()) as {
    eventType?: { etag?: string };
  };
  // The user may have edited it since an earlier start.
  if (current.eventType?.etag !== undefined) continue;
  const eventType = {
    name,
    ...rest,
    schema: JSON.stringify(schema, null, 2),
    example: JSON.stringify(example, null, 2),
  };
  const response = await call("EventTypeService/UpdateEventType", { eventType });
  if (!response.ok) throw new Error(`The type ${type} could not be described: ${await response.text()}`);
}
await subscribe("demo-analytics", {
  description: "Demo: a healthy endpoint",
  webhook: { url: `${url}/steady` },
});
await subscribe("demo-alerts", {
  description: "Demo: an endpoint that fails three times in ten",
  filter: "severity >= WARN",
  webhook: { url: `${url}/flaky` },
  retry: { delays: ["5s", "30s"] },
});
await subscribe("demo-legacy-crm", {
  description: "Demo: an endpoint that is down",
  filter: "severity >= ERROR",
  webhook: { url: `${url}/down` },
});
for (const [id, displayName] of Object.entries(TENANTS)) {
  const response = await call("TenantService/UpdateTenant", {
    tenant: { name: `tenants/${id}`, displayName },
  });
  if (!response.ok) throw new Error(`The tenant ${id} could not be named: ${await response.text()}`);
}
await subscribe(
  "orders",
  {
    description: "Order system",
    filter: 'type = "com.acme.order.placed" OR type = "com.acme.parcel.shipped"',
    webhook: { url: `${url}/steady`, format: "WEBHOOK_FORMAT_JSON" },
  },
  "tenants/globex",
);
await subscribe(
  "accounting",
  {
    description: "Accounting, which fails three times in ten",
    filter: 'type = "com.acme.payment.captured"',
    webhook: { url: `${url}/flaky`, format: "WEBHOOK_FORMAT_JSON" },
    retry: { delays: ["5s"] },
  },
  "tenants/globex",
);
await subscribe(
  "everything",
  { description: "An endpoint that is down", webhook: { url: `${url}/down`, format: "WEBHOOK_FORMAT_JSON" } },
  "tenants/initech",
);
await causeDeadLetters();
const stripeSecret = `whsec_${randomUUID()}`;
await createStripeSource("demo-payments", stripeSecret);
await sendStripeEvents(`${baseUrl}/v1/inbound/demo-payments`, stripeSecret);
// The demo writes to no outbox of the user's own.
if (outboxes === `local=${databaseUrl}`) {
  for (const [service, cause] of Object.entries({ billing: "orders", mail: "billing" }))
    await subscribe(`demo-${service}`, {
      description: `Demo: the ${service} service`,
      filter: `source = "/demo/${cause}"`,
      pull: {},
    });
  await runServices(baseUrl!, token!, databaseUrl!);
}
