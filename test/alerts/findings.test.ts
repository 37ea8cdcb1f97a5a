import { beforeEach, expect, test } from "vitest";

import { startCatchUp } from "#postgres/recoveries/catch-up.ts";
import { cancelRecovery } from "#postgres/recoveries/store.ts";

import { isBrokenChannel } from "../../server/alerts/watch.ts";
import { checkCatchUps } from "../../server/recoveries/check.ts";
import { checkSubscriptions } from "../../server/status/subscriptions.ts";
import { createQueue, MINUTE } from "../support/deliveries/queue.ts";
import { useDatabase } from "../support/postgres/fixture.ts";

const suite = useDatabase();
const { signal } = new AbortController();
const run = (text: string) => suite.db.pool.query(text);

beforeEach(async () => void (await run("update delivery.subscription set deleted_at = now()")));

test("each stage of an outage is worse than a past failure, which alone does not break a channel for alerts", async () => {
  const queue = await createQueue(suite.db, { delaysMs: [] });
  const failAll = async () => queue.end(await queue.pull(), "RETRYABLE");
  async function judged() {
    const [finding] = (await checkSubscriptions(suite.db, signal)).findings;
    return [finding!.level, isBrokenChannel({ ...finding!, resource: "subscriptions/alerts" })];
  }
  await queue.store({ a: 0 });
  await failAll();
  await queue.store({ b: 0 });
  await queue.drain();
  expect(await judged()).toEqual([1, false]);
  // A single failure after a success would not be an outage.
  await queue.store({ c: 0, d: 0 });
  await failAll();
  expect(await judged()).toEqual([2, true]);
  await queue.store(Object.fromEntries(Array.from({ length: 8 }, (_, index) => [index, 0])));
  expect(await judged()).toEqual([3, true]);
  await run(`update delivery.queue set circuit = '{"state": "OPEN"}'`);
  expect(await judged()).toEqual([4, true]);
  await failAll();
  expect(await judged()).toEqual([5, true]);
});

test("a stuck catch-up is a problem, and a stopped one a warning for a day, or until a backfill has covered it", async () => {
  const judged = async () =>
    (await checkCatchUps(suite.db, signal)).findings.map(({ status, code }) => `${status} ${code}`).join();
  const queue = await createQueue(suite.db);
  const { recovery } = await queue.locked((locked) => startCatchUp(locked, 0n, "alice", 1));
  expect(await judged()).toBe("");
  await queue.wait(2 * MINUTE);
  expect(await judged()).toBe("problem CATCH_UP_STUCK");
  await cancelRecovery(suite.db, BigInt(recovery));
  await run("update delivery.recovery set ended_at = now() - interval '25 h'");
  expect(await judged()).toBe("");
  await run("update delivery.recovery set ended_at = now() - interval '23 h'");
  for (const backfill of [
    "'MISSING', 'CANCELLED', 'epoch', null, '', null",
    "'MISSING', 'COMPLETED', 'epoch', null, 'type = a', null",
    `'ALL', 'COMPLETED', 'epoch', null, '', '{"consumer": "a"}'`,
    "'MISSING', 'COMPLETED', '2020-01-01', null, '', null",
    "'MISSING', 'COMPLETED', 'epoch', '2020-01-01', '', null",
    "'MISSING', 'COMPLETED', 'epoch', null, '', null",
  ]) {
    expect(await judged()).toBe("warning CATCH_UP_STOPPED");
    await run(`insert into delivery.recovery (subscription, started_by, ended_at, mode, state, since, until, filter, selection)
      values (${queue.key}, 'alice', now(), ${backfill})`);
  }
  expect(await judged()).toBe("");
});
