import type { PlainEvent, TypedEvent } from "@weir/sdk";
import { markHandled } from "@weir/sdk/outbox";
import type pg from "pg";

import { inTransaction } from "./database.ts";
import { outbox } from "./outbox.ts";
import type { Schemas } from "./schemas.ts";

/** Bills an order exactly once, however often its event arrives. Returns false if it did nothing. */
export async function billOrder(pool: pg.Pool, event: TypedEvent<Schemas, PlainEvent>): Promise<boolean> {
  if (event.type !== "com.example.shop.order.placed") return false;
  const { id: orderId, email = "tea-room@example.com" } = event.data;
  return inTransaction(pool, async (tx) => {
    if (!(await markHandled(tx, "shop-billing", event))) return false;
    const id = crypto.randomUUID();
    await tx.query("insert into shop.invoices values ($1, $2)", [id, orderId]);
    await outbox.record(tx, {
      type: "com.example.shop.invoice.created",
      source: "/billing",
      subject: event.subject,
      data: { id, orderId, email },
      causedBy: event,
    });
    return true;
  });
}
