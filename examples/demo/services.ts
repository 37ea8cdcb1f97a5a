import pg from "pg";

import { createWeirClient, type PlainEvent, RejectDelivery } from "../../sdk/node.ts";
import { markHandled, recordEvent } from "../../sdk/outbox.ts";
import { EVENT_TYPES } from "./event-types.ts";

const ORDER_PLACED = "com.acme.order.placed";
const FAILING_ORDER = "order-demo-2";

/**
 * Runs an order, a billing and a mail service, until the process ends. The mail of one order fails until it is retried.
 * examples/shop shows the same with tables of its own.
 */
export async function runServices(baseUrl: string, token: string, outboxUrl: string): Promise<void> {
  const weir = createWeirClient({ baseUrl, token });
  const pool = new pg.Pool({ connectionString: outboxUrl, max: 2 }).on("error", console.error);
  // The pool listens only to idle connections, and an error without a listener ends the process.
  pool.on("connect", (client) => client.on("error", () => {}));

  async function inTransaction(work: (tx: pg.PoolClient) => Promise<unknown>): Promise<void> {
    const tx = await pool.connect();
    try {
      await tx.query("begin");
      await work(tx);
      const { command } = await tx.query("commit");
      if (command !== "COMMIT") throw new Error("The transaction was rolled back.");
    } finally {
      // Closing the connection rolls back whatever has not committed.
      tx.release(true);
    }
  }

  const respond = (service: string, type: string, event: PlainEvent): Promise<void> =>
    inTransaction(async (tx) => {
      if (await markHandled(tx, `demo-${service}`, event))
        await recordEvent(tx, { type, source: `/demo/${service}`, subject: event.subject, causedBy: event });
    });

  // The orders have idempotency keys, so a later start adds none.
  const order = { type: ORDER_PLACED, source: "/demo/orders", data: EVENT_TYPES[ORDER_PLACED]!.example };
  for (const id of ["order-demo-1", FAILING_ORDER, "order-demo-3"])
    await inTransaction((tx) => recordEvent(tx, { ...order, id, subject: id, idempotencyKey: id }));

  let hasFailed = false;
  async function mail(event: PlainEvent): Promise<void> {
    if (event.subject === FAILING_ORDER && !hasFailed) {
      hasFailed = true;
      throw new RejectDelivery("SMTP 550");
    }
    await respond("mail", "com.acme.mail.sent", event);
  }
  await Promise.all([
    weir.consume("demo-billing", (event) => respond("billing", "com.acme.invoice.created", event), {
      name: "billing-1",
      prefetch: true,
    }),
    weir.consume("demo-mail", mail, { name: "mail-1", prefetch: true }),
  ]);
}
