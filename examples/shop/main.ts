import { type AddressInfo } from "node:net";
import { createWeirClient } from "@weir/sdk";
import pg from "pg";
import { z } from "zod";

import type { Events } from "./events.ts";
import { type Route, serve } from "./http.ts";
import { createTables, newOrderSchema, ORDER_PLACED, placeOrder, shipOrder } from "./orders.ts";
import { partnerWebhook } from "./partner.ts";
import { publishEventType, settingsPage } from "./portal.ts";
import { applySubscriptions } from "./subscriptions.ts";

const env = z
  .object({
    WEIR_URL: z.url(),
    WEIR_TOKEN: z.string(),
    DATABASE_URL: z.url(),
    PORT: z.coerce.number().default(8090),
  })
  .parse(process.env);

const weir = createWeirClient<Events>({ baseUrl: env.WEIR_URL, token: env.WEIR_TOKEN });
const pool = new pg.Pool({ connectionString: env.DATABASE_URL });
pool.on("error", (error) => console.error(`A database connection was lost: ${error.message}`));
await createTables(pool);
await publishEventType(weir);

/** A real service takes this from the user's session, and never from a parameter. */
const CUSTOMER = "tea-room";

// 1. The shop: an order and its event commit together.
const postOrder: Route = async (body) => {
  const input = newOrderSchema.safeParse(JSON.parse(body));
  if (!input.success) return [400, { error: z.prettifyError(input.error) }];
  const placed = await placeOrder(pool, CUSTOMER, input.data);
  console.log(`placed   order ${placed.order.id} as ${placed.event}`);
  return [201, placed];
};

// 2. A partner: it receives each order as a webhook, and confirms it.
let secret: string | undefined;
const postWebhook: Route = (body, headers) =>
  secret === undefined
    ? [503, { error: "Starting. Retry later." }]
    : partnerWebhook(weir, secret)(body, headers);

// 3. The customer: they manage webhooks for their own orders in the portal.
const getSettings: Route = async () => [200, await settingsPage(weir, CUSTOMER)];

const routes = new Map([
  ["GET /", getSettings],
  ["POST /orders", postOrder],
  ["POST /webhook", postWebhook],
]);
const server = await serve(env.PORT, routes);
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
await applySubscriptions(`${url}/webhook`);
// A real service keeps its secret, and names it in subscriptions.yaml. This one asks for a new one at every start.
const rotation = { name: "subscriptions/shop-partner", overlap: { seconds: 0n } };
secret = (await weir.subscriptions.rotateSecret(rotation)).secret;

const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => stopping.abort());

console.log(`The shop is at ${url}. Open it to see the customer's portal. Ctrl-C stops it.
It places one order now; to place another:

  curl ${url}/orders -H 'Content-Type: application/json' -d '{"item": "kettle", "quantity": 1}'
`);
await fetch(`${url}/orders`, {
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify({ item: "teapot", quantity: 2 }),
});

// 4. The warehouse: it pulls each order as a job. Returning acknowledges the job, and throwing retries it.
await weir.consume(
  "shop-shipping",
  async ({ type, data }) => {
    if (type === ORDER_PLACED && (await shipOrder(pool, data.id)))
      console.log(`job      order ${data.id} shipped`);
  },
  { concurrency: 5, signal: stopping.signal },
);

await server[Symbol.asyncDispose]();
await pool.end();
