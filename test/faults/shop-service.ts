import { setTimeout as sleep } from "node:timers/promises";

import { billOrder } from "../../examples/shop/billing.ts";
import { mailInvoice, type SendMail } from "../../examples/shop/mail.ts";
import { placeOrder } from "../../examples/shop/orders.ts";
import { schemas } from "../../examples/shop/schemas.ts";
import { createWeirClient } from "../../sdk/node.ts";
import { openPool } from "./query.ts";

// Runs one service of the example shop as a process of its own, which shop.ts kills.

const UNKNOWN_ADDRESS = "unknown@example.com";

const [service] = process.argv.slice(2);
const pool = openPool(process.env["DATABASE_URL"]!, 10);
const weir = createWeirClient({
  baseUrl: process.env["WEIR_URL"]!,
  token: process.env["WEIR_TOKEN"]!,
  schemas,
  strict: true,
});
const send: SendMail = ({ email }) => (email === UNKNOWN_ADDRESS ? 550 : 250);

/** Places orders until there are as many as the run has admitted. The mail of the first one fails. */
async function placeAdmitted(): Promise<void> {
  const { rows } = await pool.query<{ placed: number; admitted: number }>(
    "select (select count(*)::int from shop.orders) as placed, admitted from run",
  );
  for (let count = rows[0]!.placed; count < rows[0]!.admitted; count += 1)
    await placeOrder(pool, "tea-room", {
      item: "teapot",
      quantity: 1,
      ...(count === 0 && { email: UNKNOWN_ADDRESS }),
    });
}

if (service === "billing")
  await weir.consume(
    service,
    async (event) => {
      if (!(await billOrder(pool, event))) await pool.query("update run set repeats = repeats + 1");
    },
    { prefetch: true },
  );
else if (service === "mail")
  await weir.consume(service, (event) => mailInvoice(pool, send, event), { prefetch: true });
else
  for (; ; await sleep(100))
    await placeAdmitted().catch((error: unknown) => process.stderr.write(`${String(error)}\n`));
