import { type StoredEvent } from "#core/event.ts";

import { createRandom } from "../support/random.ts";
import { createRequestChunk } from "./request-events.ts";

/** How many different products the orders have. */
export const PRODUCTS = 1_000;

const MAX_LINES = 5;

/** The payload of an order with one to five lines. */
export function createOrder(random: (below: number) => number): object {
  const lines = Array.from({ length: 1 + random(MAX_LINES) }, () => {
    const product = random(PRODUCTS);
    const quantity = 1 + random(4);
    return { sku: `SKU-${product}`, quantity, cents: quantity * (99 + 7 * product) };
  });
  const cents = lines.reduce((sum, line) => sum + line.cents, 0);
  return { customer: `c-${random(50_000)}`, currency: "EUR", cents, lines };
}

/** Like `createChunk`, for the orders of a shop. They have the times and positions of the API's requests. */
export function createOrderChunk(chunk: number, total: number, days: number): readonly StoredEvent[] {
  const random = createRandom(chunk + 1);
  return createRequestChunk(chunk, total, days).map((stored) => ({
    ...stored,
    event: {
      ...stored.event,
      source: "/shop",
      type: "com.acme.order.placed",
      subject: undefined,
      data: { bytes: Buffer.from(JSON.stringify(createOrder(random))), protoType: undefined },
    },
  }));
}
