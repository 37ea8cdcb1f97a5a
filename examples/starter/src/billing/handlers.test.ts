import assert from "node:assert/strict";
import { test } from "node:test";
import { runHandler } from "@weir/sdk/testing";

import { schemas } from "../schemas.ts";
import { handlers } from "./handlers.ts";

await test("an order gets an invoice", async ({ mock }) => {
  const log = mock.method(console, "log", () => {});
  const data = { id: "A-17", total: 120 };
  await runHandler(handlers, { source: "/shop", type: "com.acme.order.placed", data }, { schemas });
  assert.deepEqual(log.mock.calls[0]?.arguments, ["Invoice for order A-17: 120.00"]);
});
