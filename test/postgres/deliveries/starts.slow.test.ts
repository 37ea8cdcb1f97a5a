import pg from "pg";
import { beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";

import { type PullDestination } from "#core/subscriptions/subscription.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { expirePullLeases } from "#postgres/deliveries/cleanup.ts";
import { listDueExpectations, takeDue } from "#postgres/deliveries/expectations.ts";
import { release } from "#postgres/deliveries/pull/leases.ts";
import { type LeasedDelivery } from "#postgres/deliveries/pull/pull.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";
import { sweepQueues } from "#postgres/deliveries/push/leases.ts";
import { maintainStarts, moveStarts } from "#postgres/deliveries/starts.ts";
import { readOverview } from "#postgres/deliveries/statistics.ts";
import { retryAllNow } from "#postgres/subscriptions/queue.ts";

import { checkVacuum } from "../../../server/status/vacuum.ts";
import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE, PULL, type QueueOptions } from "../../support/deliveries/queue.ts";

let db: Database;
let clock: Clock;
let url: string;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  ({ url } = resources.use(await createTestDatabase()));
  db = resources.use(openDatabase(url, { poolSize: 1, settings: { ...PULL_SETTINGS, ...CLOCK_SETTINGS } }));
  clock = await installClock(db);
  // So that only this connection reads the table.
  await db.pool.query("alter table delivery.delivery set (autovacuum_enabled = false)");
  return () => resources.disposeAsync();
});

const ANY_AGE = { ageMs: 0, transactions: 0 };
const NEVER = { ageMs: 1e12, transactions: 2e9 };
const signal = new AbortController().signal;
const idsOf = (leased: readonly LeasedDelivery[]) => leased.map(({ eventId }) => eventId).join(" ");

const KINDS: [string, QueueOptions][] = [
  ["plain", {}],
  ["ordered", { ordered: true }],
  ["ordered in turns", { ordered: true, destination: { ...PULL, fairBy: "subject" } as PullDestination }],
];

async function begin(): Promise<pg.Client> {
  const client = new pg.Client(url);
  await client.connect();
  onTestFinished(() => client.end());
  await client.query("begin isolation level read committed");
  return client;
}

/** Lets time pass, and moves the start as far as it goes. */
async function move(key: number, ms = 10_000): Promise<void> {
  await clock.advance(ms);
  await moveStarts(db, [key]);
}

describe.each(KINDS)("in a queue with a start that is %s, the next pull finds", (_, options) => {
  async function queueWithLease() {
    const queue = await createQueue(db, options);
    await queue.store({ a: 0 });
    const leased = await queue.pull();
    await move(queue.key);
    const { rows } = await db.pool.query(
      "select due_from > (select queued_at from delivery.delivery where subscription = $1) as has_passed from delivery.queue_start where subscription = $1",
      [queue.key],
    );
    expect(rows).toEqual([{ has_passed: true }]);
    return { ...queue, leased };
  }
  type Queue = Awaited<ReturnType<typeof queueWithLease>>;

  it.each<[string, (queue: Queue) => Promise<unknown>]>([
    ["is released", (queue) => queue.locked((locked) => release(locked, queue.leased))],
    [
      "has an expired lease",
      (queue) =>
        move(queue.key, MINUTE)
          .then(() => queue.pull())
          .then(() => queue.locked(retryAllNow)),
    ],
    ["is nacked", (queue) => queue.end(queue.leased, "RETRYABLE", 1_000).then(() => move(queue.key))],
    [
      "is retried now",
      async (queue) => {
        await queue.end(queue.leased, "RETRYABLE");
        await move(queue.key);
        await queue.locked(retryAllNow);
      },
    ],
    [
      "is brought back after a cancellation",
      async (queue) => {
        await queue.locked((locked) => release(locked, queue.leased));
        await clock.reset();
        await (await queue.cancel()).run();
        await move(queue.key, 120 * MINUTE);
        await (await queue.undo()).run();
      },
    ],
  ])("a delivery that %s", async (__, change) => {
    await clock.reset();
    const queue = await queueWithLease();
    await change(queue);
    expect(idsOf(await queue.pull())).toBe("a");
  });

  it.each(["before", "during", "after"])(
    "a delivery that is inserted %s a move and commits late, ahead of the later ones of its key",
    async (when) => {
      const queue = await createQueue(db, options);
      await queue.store({ a: 0 });
      const { rows } = await db.pool.query(
        "delete from delivery.delivery where subscription = $1 returning to_json(delivery)::text as row",
        [queue.key],
      );
      const late = await begin();
      const insert = () =>
        late.query(
          "insert into delivery.delivery overriding system value select * from json_populate_record(null::delivery.delivery, $1)",
          [rows[0].row],
        );
      if (when === "before") await insert();
      const pool = db.pool as unknown as { query(...args: unknown[]): Promise<unknown> };
      const query = pool.query.bind(pool);
      using spy = vi.spyOn(pool, "query").mockImplementation(async (...args: unknown[]) => {
        if (when === "during" && (args[0] as pg.QueryConfig).name === "deliveries.move-start") await insert();
        return query(...args);
      });
      await move(queue.key);
      spy.mockRestore();
      if (when === "after") await insert();
      await late.query("commit");
      await queue.store({ b: 0 });
      expect(idsOf(await queue.pull())).toBe(options.ordered ? "a" : "a b");
    },
  );
});

it("a key keeps its order while the start moves past its parked deliveries", async () => {
  const queue = await createQueue(db, { ordered: true });
  await queue.store({ a: 0, b: 0, c: 0 });
  const pulled: string[] = [];
  for (let held = await queue.pull(); held.length > 0; held = await queue.pull({}, held)) {
    pulled.push(idsOf(held));
    await move(queue.key);
    if (pulled.length === 1) await queue.store({ d: 0 });
    expect(await queue.pull()).toEqual([]);
  }
  expect(pulled).toEqual(["a", "b", "c", "d"]);
});

it("a new delivery is found after the clock is set back", async () => {
  const queue = await createQueue(db);
  await move(queue.key, 60 * MINUTE);
  await clock.reset();
  await queue.store({ a: 0 });
  expect(idsOf(await queue.pull())).toBe("a");
});

async function buffersOf(work: () => Promise<unknown>): Promise<number> {
  async function total(): Promise<number> {
    await db.pool.query("select pg_stat_force_next_flush()");
    const { rows } = await db.pool.query(
      "select heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read as count from pg_statio_user_tables where relname = 'delivery'",
    );
    return Number(rows[0].count);
  }
  const before = await total();
  await work();
  return (await total()) - before;
}

it("during a long-running transaction, reads cost about what they do without it, the status warns, and the starts go afterwards", async () => {
  await clock.reset();
  await db.pool.query("truncate delivery.delivery, delivery.queue_start");
  const store = createEventStore(db);
  const follow = { kind: "follow-up", filter: "", match: "subject" } as const;
  const [expecting, ...queues] = await Promise.all(
    [{ destination: follow }, ...KINDS.map(([, options]) => options)].map((each) => createQueue(db, each)),
  );
  const keys = [expecting!, ...queues].map(({ key }) => key).join();
  let count = 0;
  const reads = {
    ...Object.fromEntries(
      queues.map((queue, index) => [
        KINDS[index]![0],
        async () => {
          await queue.store({ [`event-${count++}`]: 0 });
          const leased = await queue.pull();
          expect([leased.length, await queue.pull({}, leased)]).toEqual([1, []]);
        },
      ]),
    ),
    overview: () => readOverview(db, signal),
    sweep: () => sweepQueues(db, { workerId: "a", leaseMs: MINUTE }),
    "expired leases": () => expirePullLeases(db, store, signal),
    expectations: async () => {
      await listDueExpectations(db, 0);
      await expecting!.locked((locked) => takeDue(locked, store, Date.now()));
    },
  };
  // DDL in any database can make this session plan again, which reads a page of each index. So the cheapest round counts.
  async function measure(): Promise<Record<string, number>> {
    const buffers: Record<string, number> = {};
    for (let round = 0; round < 8; round++)
      for (const [name, read] of Object.entries(reads))
        buffers[name] = Math.min(buffers[name] ?? Infinity, await buffersOf(read));
    return buffers;
  }
  // They have the keys of the deliveries that are pulled.
  const fill = (size: number, name: string) =>
    db.pool.query(`
      insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, order_key, group_key)
      select key, '${name}', n, now(), gen_random_uuid(), 0, order_key, group_key
      from generate_series(1, ${size}) as n, unnest(array[${keys}]) as key
        left join lateral (select * from delivery.delivery where subscription = key limit 1) as sample on true;
      update delivery.delivery set leased_at = now(), due_at = now() + '1 s' where source = '${name}';
      update delivery.delivery set state = 'DELIVERED', leased_at = null, due_at = null, finished_at = now() where source = '${name}'`);

  await measure();
  const dump = await begin();
  await dump.query("set transaction isolation level repeatable read; select");
  await db.pool.query(`insert into delivery.finish_count select unnest(array[${keys}]), now(), 10000`);
  async function measureAfter(size: number): Promise<Record<string, number>> {
    await fill(size, `/${size}`);
    // The start then also passes the leases of the earlier rounds.
    await clock.advance(MINUTE + 10_000);
    await maintainStarts(db, ANY_AGE);
    return measure();
  }
  const [few, many] = [await measureAfter(300), await measureAfter(3_000)];
  expect(Object.keys(reads).filter((name) => many[name]! > 1.5 * few[name]! + 10)).toEqual([]);

  const warn = async (deadRows: number) =>
    (await checkVacuum(db, NEVER, { ...ANY_AGE, deadRows }))[0]?.message;
  expect(await warn(100_000)).toBeUndefined();
  expect(await warn(10_000)).toMatch(/delivery\.delivery has about [\d,]+ dead rows/);

  await clock.advance(MINUTE + 10_000);
  await maintainStarts(db, NEVER);
  expect((await db.pool.query("select from delivery.queue_start")).rowCount).toBe(0);
});
