import assert from "node:assert/strict";
import { test } from "node:test";
import { runHandler } from "@weir/sdk/testing";
import type pg from "pg";

import { billing } from "./billing.ts";
import { ORDER_PLACED } from "./orders.ts";
import { schemas } from "./schemas.ts";

await test("an order gets an invoice, and an event that names both", async () => {
  const order = { id: crypto.randomUUID(), item: "teapot", quantity: 2 };
  // To test the SQL too, pass a real transaction, and roll it back afterwards.
  const rows: unknown[] = [];
  const tx = { query: (_: string, row: unknown[]): unknown => rows.push(row) } as pg.PoolClient;

  const placed = { id: "order-1", source: "/shop", type: ORDER_PLACED, data: order } as const;
  const { recorded } = await runHandler(billing, placed, { tx, schemas });

  const [invoice, ...others] = recorded;
  assert.equal(invoice?.type, "com.example.shop.invoice.created");
  assert.equal(invoice.data.orderId, order.id);
  assert.equal(invoice.extensions["causationid"], placed.id);
  assert.deepEqual(rows, [[invoice.data.id, order.id]]);
  assert.deepEqual(others, []);
});
