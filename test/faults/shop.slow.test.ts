import { expect, onTestFailed, test } from "vitest";

import { findPgDump } from "../deploy/programs.ts";
import { tortureShop } from "./shop.ts";

test("each order has one invoice and a whole chain after kills of the shop's services, a server and a worker, and a restore", async () => {
  const parts = ["server", "worker"] as const;
  const result = await tortureShop({ eventLog: "postgres", events: 300, kills: 5, parts, seed: 1, say() {} });
  onTestFailed(() => void process.stderr.write(`${JSON.stringify(result)}\n`));
  expect(result).toMatchObject({
    isWell: true,
    killed: { billing: 1, mail: 1, orders: 1, server: 1, worker: 1 },
  });
  expect((result.lostInRestore ?? 0) > 0).toBe(findPgDump() !== undefined);
}, 300_000);
