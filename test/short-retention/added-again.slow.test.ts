import { expect, test } from "vitest";

import { KEEP_FOREVER, type RetentionRule } from "#core/retention/rule.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";

import { describeRetentionOf } from "../../server/retention/where.ts";
import { confirmRetention } from "../../commands/retention/confirm.ts";
import { shortRule } from "../support/retention.ts";
import {
  append,
  DAY_MS,
  maintain,
  MONTH,
  noonOf,
  openTestDatabase,
  storedEvents,
} from "../support/short-retention.ts";

/** Confirms a rule, and returns what the operator was told before. */
async function confirm(db: Database, own: RetentionRule): Promise<string> {
  const said: string[] = [];
  const say = (text: string): void => void said.push(text);
  const ownPeriods = { expiryMs: 1, failedMs: 1 };
  await confirmRetention({ db, events: createEventStore(db), own, ownPeriods, say, ask: async () => {} });
  return said.join("\n");
}

test("before a source gets the short retention again, the operator is told how many stored events that deletes", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(2, "/api");
  await confirmRule(db, KEEP_FOREVER);
  await append(db, { id: "before", source: "/api", time: MONTH - DAY_MS });
  expect(await confirm(db, rule)).toMatch(
    /Stored events of \/api: 1 \(.*\)\. Those keep the long retention\./,
  );
  await maintain(db, rule, noonOf(1));
  await append(
    db,
    { id: "order", source: "/shop", time: noonOf(1) },
    { id: "first", source: "/api", time: noonOf(1) },
  );

  await confirmRule(db, KEEP_FOREVER);
  await maintain(db, KEEP_FOREVER, noonOf(5));
  await append(db, { id: "meanwhile", source: "/api", time: noonOf(5) });
  const event = { source: "/api", time: BigInt(noonOf(5)) * 1_000n, isStored: true };
  expect(await describeRetentionOf(db, event, new AbortController().signal)).toBe(
    "The long retention applies, unless you give /api a short retention again: Weir keeps events forever.",
  );

  const plan = await confirm(db, rule);
  expect(plan).toMatch(/Stored events of \/api: 3 .* would delete 2 \(.*\) of them/);
  expect(plan).toContain("that old already, and would be deleted at once: 2 ");
  await maintain(db, rule, noonOf(10));
  expect([...(await storedEvents(db)).keys()]).toEqual(["before", "order"]);
});
