import type { ConsumeHandlers } from "@weir/sdk";

import type { schemas } from "../schemas.ts";

export const handlers: ConsumeHandlers<unknown, typeof schemas> = {
  "com.acme.order.placed": ({ data: order }) => {
    console.log(`Invoice for order ${order.id}: ${order.total.toFixed(2)}`);
  },
};
