/** @module-tag kafka */
import { randomInt } from "node:crypto";
import { expect, onTestFailed, test } from "vitest";

import { OUTBOX_PARTS, tortureOutbox } from "./outbox.ts";

const TRANSACTIONS = 6_000;

test(`stored events equal committed rows after ${TRANSACTIONS} transactions and a SIGKILL of the worker, the broker and both databases`, async () => {
  const seed = randomInt(2 ** 31);
  const kills = OUTBOX_PARTS.length;

  const result = await tortureOutbox({ events: TRANSACTIONS, kills, parts: OUTBOX_PARTS, seed, say() {} });

  onTestFailed(() => void process.stderr.write(`${JSON.stringify({ seed, ...result })}\n`));
  expect(result).toMatchObject({
    isWell: true,
    stored: result.orders,
    killed: Object.fromEntries(OUTBOX_PARTS.map((part) => [part, 1])),
  });
  expect(result.transactions.rolledBack).toBeGreaterThan(0);
  expect(result.orders).toBeGreaterThan(TRANSACTIONS / 2);
}, 600_000);
