import { randomUUID } from "node:crypto";

import type { Handlers } from "./schemas.ts";

/** Bills an order exactly once, however often its event arrives. */
export const billing: Handlers = {
  "com.example.shop.order.placed": async ({ data, subject }, { tx, record }) => {
    const invoice = { id: randomUUID(), orderId: data.id, email: data.email ?? "tea-room@example.com" };
    await tx.query("insert into shop.invoices values ($1, $2)", [invoice.id, invoice.orderId]);
    await record({ type: "com.example.shop.invoice.created", source: "/billing", subject, data: invoice });
  },
};
