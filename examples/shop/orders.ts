import { randomUUID } from "node:crypto";
import { createOutbox } from "@weir/sdk/outbox";
import type pg from "pg";
import { z } from "zod";

import { inTransaction } from "./database.ts";
import type { Events } from "./events.ts";
import { schemas } from "./schemas.ts";

export const ORDER_PLACED = "com.example.shop.order.placed";
export const ORDER_SHIPPED = "com.example.shop.order.shipped";

type Order = Events[typeof ORDER_PLACED];
type NewOrder = Omit<Order, "id">;

export const newOrderSchema: z.ZodType<NewOrder> = z.object({
  item: z.string().regex(/^[\p{L}\p{N} -]{1,100}$/u, "must be 1 to 100 letters, digits, spaces or hyphens"),
  quantity: z.int().min(1).max(1_000),
  email: z.email().max(254).exactOptional(),
});

/** Rejects an invalid event before its transaction commits. */
const outbox = createOutbox({ schemas });

/** Inserts the order and records its event. Both commit, or neither does. Weir need not be running. */
export function placeOrder(
  pool: pg.Pool,
  customer: string,
  input: NewOrder,
): Promise<{ order: Order; event: string }> {
  const order = { id: randomUUID(), ...input };
  return inTransaction(pool, async (tx) => {
    await tx.query("insert into shop.orders values ($1, $2, $3)", [order.id, order.item, order.quantity]);
    const event = await outbox.record(tx, {
      type: ORDER_PLACED,
      source: "/shop",
      subject: `orders/${order.id}`,
      // Only the portal needs a tenant.
      extensions: { customer, tenant: customer },
      data: order,
    });
    return { order, event };
  });
}
