import { expect, onTestFailed, test } from "vitest";

import { findPgDump } from "../support/programs/find.ts";
import { tortureShop } from "./shop.ts";

test("each order has one invoice and a whole chain after handlers that hang, kills of the shop's services and of two `weir serve`, and a restore", async () => {
  const parts = ["server", "second server"] as const;
  const result = await tortureShop({
    eventLog: "postgres",
    serve: true,
    events: 120,
    rate: 10,
    kills: 5,
    parts,
    seed: 1,
    say() {},
  });
  onTestFailed(() => void process.stderr.write(`${JSON.stringify(result)}\n`));
  expect(result).toMatchObject({
    isWell: true,
    killed: { billing: 1, mail: 1, orders: 1, server: 1, "second server": 1 },
  });
  expect(result.hangs).toBeGreaterThan(0);
  expect(result.handovers).toBeGreaterThan(0);
  expect((result.lostInRestore ?? 0) > 0).toBe(findPgDump() !== undefined);
}, 600_000);
