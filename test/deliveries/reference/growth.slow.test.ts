import { beforeAll, expect, it } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { transaction } from "#postgres/db/tx.ts";
import { applyRetention } from "#postgres/deliveries/cleanup.ts";
import { parkBlocked } from "#postgres/deliveries/ordering.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { pull } from "#postgres/deliveries/pull/pull.ts";
import { findPullQueue } from "#postgres/deliveries/pull/queue.ts";

import { type Backlog, type BacklogDatabase, drain, startBacklogDatabase } from "./backlog.ts";
import { type Settings } from "./commands.ts";
import { PAIRS, PLAIN } from "./pairs.ts";

/** Ten times as many take more than one batch of parking, coalescing or expiry. */
const FEW = 250;
const MANY = 10 * FEW;
const DAY = 86_400_000;

let backlogs: BacklogDatabase;
beforeAll(async () => {
  backlogs = await startBacklogDatabase(true);
  return () => backlogs[Symbol.asyncDispose]();
});

async function rowsRead(backlog: Backlog, size: number): Promise<number> {
  await using real = await backlogs.build(backlog, size);
  return (await backlogs.count(() => drain(real, backlog))).read;
}

const hot = (settings: Partial<Settings>): Backlog => ({
  settings: { ...PLAIN, ...settings },
  keys: "one hot key",
});

it.for(PAIRS)("%s reads at most 15 times the rows for 10 times the backlog", async ([, backlog]) => {
  const [few, many] = [await rowsRead(backlog, FEW), await rowsRead(backlog, MANY)];
  expect(few).toBeGreaterThan(0);
  expect(many / few).toBeLessThanOrEqual(15);
});

// Each event may be compared with 200 others.
it.for<[string, Backlog["dateOf"] & {}]>([
  ["fall", (index, size) => size - index],
  ["are shuffled", (index, size) => (index * 7_919) % size],
  ["start again halfway", (index, size) => (index < size / 2 ? size + index : index)],
])("coalescing reads a bounded number of rows for each event, if the dates %s", async ([, dateOf]) => {
  for (const size of [FEW, MANY])
    expect(await rowsRead({ ...hot({ kind: "coalescing pull" }), dateOf }, size)).toBeLessThan(300 * size);
});

it("coalescing does not read the past deliveries of a subject", async () => {
  await using real = await backlogs.build(hot({ kind: "coalescing pull" }), MANY);
  await backlogs.db.pool.query(
    "update delivery.delivery set state = 'DELIVERED', attempt_count = 1, due_at = null, finished_at = now()",
  );
  async function rowsToDeliver(id: string): Promise<number> {
    real.accept({ id, key: 0, type: "good", waited: 0, date: MANY });
    await real.store(0, 1);
    const { read } = await backlogs.count(() => real.receiver.begin(10, {}, []));
    expect(real.receiver.begun.splice(0)).toEqual([[id]]);
    await real.receiver.end(id, "SUCCEEDED");
    return read;
  }
  // The first pull passes what the update has left in the indexes.
  await rowsToDeliver("first");
  expect(await rowsToDeliver("second")).toBeLessThan(MANY / 25);
});

const BULK: readonly (readonly [string, Partial<Settings>])[] = [
  ["coalescing", { kind: "coalescing pull" }],
  ["expiry in a pull", { maxAge: 1.9 }],
  ["expiry in a webhook's queue", { kind: "push", maxAge: 1.9 }],
];

it.for(BULK)("an order at most triples the rows that %s reads on one key", async ([, settings]) => {
  const unordered = await rowsRead(hot(settings), MANY);
  expect(await rowsRead(hot({ ...settings, ordered: true }), MANY)).toBeLessThanOrEqual(3 * unordered);
});

it("an order at most triples the rows that a worker's pass reads to expire the delayed events of one key", async () => {
  async function rowsOfPass(ordered: boolean): Promise<number> {
    await using real = await backlogs.build(hot({ maxAge: 1.9, delay: 0.95, ordered }), MANY);
    const { read } = await backlogs.count(() => real.expire());
    expect(await real.count()).toEqual({ backlog: 1, scheduled: 0 });
    return read;
  }
  const unordered = await rowsOfPass(false);
  expect(await rowsOfPass(true)).toBeLessThanOrEqual(3 * unordered);
});

/** Makes the backlog 40 days old, and counts the rows that retention reads during a long-running transaction. */
async function rowsOfRetention(): Promise<number> {
  const { db } = backlogs;
  // Batches of 700 have the same time, so that retention's own batches end in the middle of them.
  await db.pool.query(`
    update delivery.delivery set queued_at = now() - interval '40 d',
      created_at = now() - interval '40 d' + (position - (select min(position) from delivery.delivery)) / 700 * interval '1 s'`);
  await db.pool.query("vacuum delivery.delivery");
  await using _ = await backlogs.holdSnapshot();
  const retention = { expiryMs: 30 * DAY, deliveredMs: 99 * DAY, failedMs: 99 * DAY };
  const { signal } = new AbortController();
  return (await backlogs.count(() => applyRetention(db, createEventStore(db), retention, signal))).read;
}

it("an order at most triples the rows that retention reads to expire the backlog of one key", async () => {
  async function rowsToExpire(ordered: boolean): Promise<number> {
    await using real = await backlogs.build(hot({ ordered }), MANY);
    const read = await rowsOfRetention();
    expect(await real.count()).toEqual({ backlog: 0, scheduled: 0 });
    return read;
  }
  const unordered = await rowsToExpire(false);
  expect(await rowsToExpire(true)).toBeLessThanOrEqual(3 * unordered);
});

it("retention reads the deliveries behind a postponed one once, keeps them, and expires what follows", async () => {
  for (const size of [FEW, MANY]) {
    await using real = await backlogs.build(hot({ ordered: true }), size);
    await real.receiver.begin(1, {}, []);
    await real.receiver.postpone!("e0", Date.now() + DAY);
    expect(await rowsOfRetention()).toBeLessThan(1.5 * size);
    expect(await real.count()).toEqual({ backlog: 0, scheduled: size });
    expect((await real.statuses()).get("last")).toBe("EXPIRED");
  }
});

it.for([
  ["coalescing", { kind: "coalescing pull" }, ["e4999", "last"]],
  ["expiry", { maxAge: 1.9 }, ["last"]],
] as const)(
  "each pull commits a part of the %s of a hot key, until the events arrive",
  async ([, settings, expected]) => {
    const { db } = backlogs;
    await using real = await backlogs.build(hot({ ...settings, ordered: true }), 5_000);
    const queue = await findPullQueue(db, { id: real.id, restriction: { tenant: undefined } });
    if (typeof queue !== "object") throw new Error("The subscription has no pull queue.");
    const arrived: string[] = [];
    while (arrived.length < expected.length) {
      const { updated } = await backlogs.count(async () => {
        const { leased } = await pull(db, createEventStore(db), queue, { count: 10 });
        arrived.push(...leased.map(({ eventId }) => eventId));
      });
      expect(updated).toBeGreaterThan(0);
      expect(updated).toBeLessThan(2_100);
    }
    expect(arrived.toSorted()).toEqual(expected);
  },
);

it("a worker parks some deliveries of each of many queues in one transaction, and 10,000 in all", async () => {
  const { db } = backlogs;
  await db.pool.query(`
    truncate delivery.delivery;
    insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, order_key)
    select key, '/hot', n, now(), gen_random_uuid(), 0, 1 from generate_series(1, 20) as key, generate_series(1, 600) as n`);
  const queues = Array.from({ length: 20 }, (_, index) => ({ key: index + 1, from: FRONT }));
  await transaction(db, async (tx) => parkBlocked(tx, queues));
  const { rows } = await db.pool.query(
    "select count(*)::int from delivery.delivery where due_at is null group by subscription",
  );
  // The first of each queue is examined too, and is not blocked.
  expect(rows).toEqual(queues.map(() => ({ count: 499 })));
});
