import assert from "node:assert/strict";
import { test } from "node:test";
import { createTestClient, signWebhook } from "@weir/sdk/testing";

import type { Events } from "./events.ts";
import { ORDER_PLACED } from "./orders.ts";
import { partnerWebhook } from "./partner.ts";

const secret = `whsec_${btoa("only for the partner's tests")}`;
const order = { id: crypto.randomUUID(), item: "teapot", quantity: 2 };
const { body, headers } = await signWebhook<Events>(
  { source: "/shop", type: ORDER_PLACED, data: order },
  { secret, format: "json", webhookId: "msg_1" },
);

await test("an order is confirmed, with the webhook's id as the idempotency key", async () => {
  const weir = createTestClient<Events>();
  const [status] = await partnerWebhook(weir, secret)(body, headers);
  assert.equal(status, 200);
  assert.deepEqual(
    weir.published.map(({ type, data, extensions }) => [type, data, extensions]),
    [["com.example.shop.order.confirmed", { id: order.id }, { weiridempotencykey: "msg_1" }]],
  );
});

await test("an altered order is rejected", async () => {
  const weir = createTestClient<Events>();
  const [status] = await partnerWebhook(weir, secret)(body.replace("teapot", "kettle"), headers);
  assert.equal(status, 401);
  assert.deepEqual(weir.published, []);
});
