import { ORDER_PLACED, ORDER_SHIPPED } from "./orders.ts";
import type { Handlers } from "./schemas.ts";

/** The warehouse ships each order, and says so in an event that the customer may see. */
export const shipping: Handlers = {
  [ORDER_PLACED]: async ({ data: { id }, subject, extensions }, { tx, record }) => {
    await tx.query("update shop.orders set shipped_at = now() where id = $1", [id]);
    const customer = String(extensions["tenant"]);
    await record({
      type: ORDER_SHIPPED,
      source: "/shop",
      subject,
      extensions: { customer, tenant: customer },
      data: { id },
    });
    console.log(`job      order ${id} shipped`);
  },
};
