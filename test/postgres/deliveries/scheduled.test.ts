import { beforeAll, expect, it } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { applyRetention } from "#postgres/deliveries/cleanup.ts";
import { postpone } from "#postgres/deliveries/pull/leases.ts";
import { readOverview } from "#postgres/deliveries/statistics.ts";
import { retryAllNow } from "#postgres/subscriptions/queue.ts";
import { getSubscription } from "#postgres/subscriptions/read.ts";
import { deleteSubscription, updateSubscription } from "#postgres/subscriptions/store.ts";

import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE } from "../../support/deliveries/queue.ts";

// The reference model has the rules of when a scheduled delivery is due. These are about health and the 30 days.

const DAY = 24 * 60 * MINUTE;
const RETENTION = { expiryMs: 30 * DAY, deliveredMs: 999 * DAY, failedMs: 999 * DAY };
const { signal } = new AbortController();

let db: Database;
let clock: Clock;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  const { url } = resources.use(await createTestDatabase());
  db = resources.use(openDatabase(url, { settings: CLOCK_SETTINGS }));
  clock = await installClock(db);
  return () => resources.disposeAsync();
});

async function setUp(ordered: boolean) {
  await clock.reset();
  const queue = await createQueue(db, { ordered });
  return {
    ...queue,
    async postponeBy(ms: number) {
      const leases = await queue.pull();
      await queue.locked((locked) => postpone(locked, createEventStore(db), leases, clock.now() + ms));
    },
    /** Lets days pass, and returns the subscription's health with that of the whole installation. */
    async after(days: number) {
      await clock.advance(days * DAY);
      await applyRetention(db, createEventStore(db), RETENTION, signal);
      const { condition, backlog, scheduled, failed } = (await getSubscription(db, {
        id: queue.topic,
        restriction: { tenant: undefined },
      }))!;
      const { states, subscriptions } = await readOverview(db, signal);
      const total = states.find(({ state }) => state === "ACTIVE")!;
      expect(total.backlog).toBe(backlog);
      expect(subscriptions).toMatchObject([{ backlog, oldestSeconds: total.oldestSeconds }]);
      return {
        condition,
        backlog,
        scheduled,
        failed,
        oldestDays: Math.round((total.oldestSeconds * 1_000) / DAY),
      };
    },
    [Symbol.asyncDispose]: async () => void (await queue.locked(deleteSubscription)),
  };
}

const QUIET = { condition: "HEALTHY", backlog: 0, failed: 0, oldestDays: 0 };

it("a delivery with a delay of 90 days is no backlog until then, and expires 30 days later", async () => {
  await using queue = await setUp(false);
  await queue.locked((locked) => updateSubscription(locked, { delayMs: 90 * DAY }));
  await queue.store({ a: 0 });
  expect(await queue.after(89)).toEqual({ ...QUIET, scheduled: 1 });
  expect(await queue.after(30)).toEqual({
    condition: "NOT_PULLED",
    backlog: 1,
    scheduled: 0,
    failed: 0,
    oldestDays: 89 + 30 - 90,
  });
  expect(await queue.after(2)).toMatchObject({ backlog: 0, failed: 1 });
});

it.each(["acknowledged", "cancelled"])(
  "deliveries behind a postponed one are scheduled until it is due, and count from then once it is %s",
  async (fate) => {
    await using queue = await setUp(true);
    await queue.store({ a: 0, parked: 0 });
    await queue.postponeBy(60 * DAY);
    await queue.store({ unread: 0 });
    expect(await queue.after(59)).toEqual({ ...QUIET, scheduled: 3 });
    expect(await queue.after(2)).toMatchObject({ backlog: 3, scheduled: 0, oldestDays: 59 + 2 - 60 });
    if (fate === "cancelled") await (await queue.cancel('id = "a"')).run();
    else await queue.end(await queue.pull(), "SUCCEEDED");
    expect(await queue.after(28)).toMatchObject({ backlog: 2, oldestDays: 1 + 28 });
    expect(await queue.after(2)).toMatchObject({ backlog: 0, failed: 2 });
  },
);

it("a waiting retry is backlog, and only its own postponement ends the failure", async () => {
  await using queue = await setUp(false);
  await queue.store({ a: 0 });
  await queue.end(await queue.pull(), "RETRYABLE", MINUTE);
  await queue.store({ other: 0 });
  await queue.postponeBy(DAY);
  expect(await queue.after(0)).toMatchObject({ condition: "HANDLER_FAILING", backlog: 1, scheduled: 1 });
  await clock.advance(MINUTE);
  await queue.postponeBy(DAY);
  await queue.store({ b: 0 });
  expect(await queue.after(0)).toEqual({ ...QUIET, backlog: 1, scheduled: 2 });
});

it("makes retries due up to a limit, and says whether any are left", async () => {
  const queue = await setUp(false);
  await queue.store({ a: 0, b: 0, c: 0, d: 0 });
  await queue.end(await queue.pull(), "RETRYABLE");
  for (const truncated of [true, false]) {
    expect(await queue.locked((locked) => retryAllNow(locked, 2))).toMatchObject({ count: 2, truncated });
    expect(await queue.drain()).toHaveLength(2);
  }
});
