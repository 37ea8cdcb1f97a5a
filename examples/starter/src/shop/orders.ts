import type { Order } from "../schemas.ts";
import { weir } from "../weir.ts";

/** Places an order, and returns the name of its event. */
export async function placeOrder(order: Order): Promise<string> {
  const { name } = await weir.publish({
    source: "/shop",
    type: "com.acme.order.placed",
    id: order.id,
    idempotencyKey: order.id,
    data: order,
  });
  return name;
}
