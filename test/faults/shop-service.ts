import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { fromBinary } from "@bufbuild/protobuf";

import { PullDeliveriesResponseSchema } from "#gen/weir/v1/delivery_pb.ts";

import { billing } from "../../examples/shop/billing.ts";
import { mailWith, type SendMail } from "../../examples/shop/mail.ts";
import { ORDER_PLACED, placeOrder } from "../../examples/shop/orders.ts";
import { type Handlers, schemas } from "../../examples/shop/schemas.ts";
import { createWeirClient } from "../../sdk/node.ts";
import { createInbox } from "../../sdk/outbox.ts";
import { openPool } from "../support/postgres/query.ts";

// Runs one service of the example shop as a process of its own, which shop.ts kills.

const UNKNOWN_ADDRESS = "unknown@example.com";
/** Billing hangs in its first attempt at an order of this. */
const HANGING_ITEM = "hammock";

const [service] = process.argv.slice(2);
const pool = openPool(process.env["DATABASE_URL"]!, 10);
const weir = createWeirClient({
  baseUrl: process.env["WEIR_URL"]!,
  token: process.env["WEIR_TOKEN"]!,
  schemas,
  strict: true,
  // Only mail counts, so that billing has the default transport.
  ...(service === "mail" && { fetch: countKeptHandovers }),
});
const send: SendMail = ({ email }) => (email === UNKNOWN_ADDRESS ? 550 : 250);

/** A `fetch` that counts the responses whose leases began before their calls. */
async function countKeptHandovers(...args: Parameters<typeof fetch>): Promise<Response> {
  const response = await fetch(...args);
  if (!response.ok || !response.url.endsWith("/PullDeliveries")) return response;
  const { waited } = fromBinary(
    PullDeliveriesResponseSchema,
    new Uint8Array(await response.clone().arrayBuffer()),
  );
  if (waited && waited.nanos < 0) pool.query("update run set kept = kept + 1").catch(() => {});
  return response;
}

/**
 * Places orders until there are as many as the run has admitted. The mail of the first one fails. Only orders of the first
 * half hang, so that their retries overlap the rest of the run.
 */
async function placeAdmitted(): Promise<void> {
  const { rows } = await pool.query<{ placed: number; admitted: number; total: number }>(
    "select (select count(*)::int from shop.orders) as placed, admitted, total from run",
  );
  const { placed, admitted, total } = rows[0]!;
  // A short run also needs several, because a kill can take an order's first attempt.
  const hangsEvery = total < 300 ? 10 : 20;
  for (let count = placed; count < admitted; count += 1)
    await placeOrder(pool, "tea-room", {
      item: count % hangsEvery === 5 && count < total / 2 ? HANGING_ITEM : "teapot",
      quantity: 1,
      ...(count === 0 && { email: UNKNOWN_ADDRESS }),
    });
}

const bill = billing[ORDER_PLACED]!;

/** Hangs between billing's two statements, so a commit would leave an invoice without its event. It never returns. */
const hangingBilling: Handlers = {
  [ORDER_PLACED]: (event, delivery) => {
    if (event.data.item !== HANGING_ITEM || delivery.attempt > 1) return bill(event, delivery);
    async function hang(): Promise<never> {
      if (!delivery.signal.aborted) await once(delivery.signal, "abort");
      await pool.query("update run set hangs = hangs + 1");
      // Its connection is back in the pool by now, where this would make a second invoice.
      await sleep(200);
      await Promise.allSettled([bill(event, delivery)]);
      return await new Promise(() => {});
    }
    return bill(event, { ...delivery, record: hang });
  },
};

if (service === "billing")
  await weir.consume(service, hangingBilling, {
    inbox: createInbox(pool, { name: service }),
    maxLeaseMs: 1_000,
  });
else if (service === "mail")
  await weir.consume(service, mailWith(send), { inbox: createInbox(pool, { name: service }) });
else
  for (; ; await sleep(100))
    await placeAdmitted().catch((error: unknown) => process.stderr.write(`${String(error)}\n`));
