import { type AddressInfo } from "node:net";
import { createWeirClient } from "@weir/sdk";
import pg from "pg";
import { Webhook, WebhookVerificationError } from "standardwebhooks";
import { z } from "zod";

import { type Route, serve } from "./http.ts";
import { createTables, newOrderSchema, type Order, placeOrder, shipOrder } from "./orders.ts";
import { subscribePull, subscribeWebhook } from "./subscriptions.ts";

const env = z
  .object({
    WEIR_URL: z.url(),
    WEIR_TOKEN: z.string(),
    DATABASE_URL: z.url(),
    PORT: z.coerce.number().default(8090),
  })
  .parse(process.env);

const weir = createWeirClient({ baseUrl: env.WEIR_URL, token: env.WEIR_TOKEN });
const pool = new pg.Pool({ connectionString: env.DATABASE_URL });
pool.on("error", (error) => console.error(`A database connection was lost: ${error.message}`));
await createTables(pool);

// 1. The shop: an order and its event commit together.
const postOrder: Route = async (body) => {
  const input = newOrderSchema.safeParse(JSON.parse(body));
  if (!input.success) return [400, { error: z.prettifyError(input.error) }];
  const placed = await placeOrder(pool, input.data);
  console.log(`placed   order ${placed.order.id} as ${placed.event}`);
  return [201, placed];
};

// 2. A partner: it receives each order as a webhook, and checks the signature before it trusts the body.
let verifier: Webhook | undefined;
const postWebhook: Route = (body, headers) => {
  if (verifier === undefined) return [503, { error: "Starting. Retry later." }];
  try {
    const { data: order } = verifier.verify(body, headers) as { data: Order };
    console.log(`webhook  order ${order.id}: ${order.quantity} × ${order.item}, signature verified`);
    return [200, {}];
  } catch (error) {
    if (error instanceof WebhookVerificationError) return [401, { error: error.message }];
    throw error;
  }
};

const routes = new Map([
  ["/orders", postOrder],
  ["/webhook", postWebhook],
]);
const server = await serve(env.PORT, routes);
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
verifier = new Webhook(await subscribeWebhook(weir, "shop-partner", `${url}/webhook`));
await subscribePull(weir, "shop-shipping");

const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => stopping.abort());

console.log(`The shop is at ${url}. Ctrl-C stops it. It places one order now; to place another:

  curl ${url}/orders -H 'Content-Type: application/json' -d '{"item": "kettle", "quantity": 1}'
`);
await fetch(`${url}/orders`, {
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify({ item: "teapot", quantity: 2 }),
});

// 3. The warehouse: it pulls each order as a job. Returning acknowledges the job, and throwing retries it.
await weir.consume<Order>(
  "shop-shipping",
  async ({ data: order }) => {
    if (await shipOrder(pool, order!.id)) console.log(`job      order ${order!.id} shipped`);
  },
  { concurrency: 5, signal: stopping.signal },
);

await server[Symbol.asyncDispose]();
await pool.end();
