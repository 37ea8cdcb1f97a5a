import pg from "pg";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { type Budget, createBudget } from "#postgres/db/budget/budget.ts";
import { servePools } from "#postgres/db/budget/pools.ts";
import { inspectConnection } from "#postgres/db/sessions/connection.ts";
import { transaction } from "#postgres/db/tx.ts";
import { advanceSequences, listSequences } from "#postgres/db/sequences.ts";
import { loadConfig } from "#runtime/config.ts";

import { RESTORE_CHECKS } from "../../../commands/doctor/restores.ts";
import { silentLogger } from "../../support/logger.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
let client: pg.Client;
beforeAll(async () => {
  client = new pg.Client({ connectionString: suite.url });
  await client.connect();
});
afterAll(() => client.end());

const values = async (text: string, db = suite.db): Promise<unknown[]> =>
  (await db.pool.query({ text, rowMode: "array" })).rows.flat();
const addDeliveries = (count: number, db = suite.db): Promise<unknown[]> =>
  values(
    `insert into delivery.delivery (occurred_at, event_hash, subscription, order_key, data_size, source, event_id)
    select now(), gen_random_uuid(), 1, 1, 0, '/', n from generate_series(1, ${count}) as n returning position::int`,
    db,
  );
const doctor = async (): Promise<unknown> =>
  RESTORE_CHECKS.sequences!(client, await inspectConnection(client, suite.url, 10_000));

// The state after a move by logical replication.
beforeEach(async () => {
  await client.query(
    "truncate delivery.delivery restart identity; select setval('delivery.position', 50000)",
  );
  await addDeliveries(3);
  await client.query("select setval(seqrelid, 1, false) from pg_sequence");
});

test("every sequence is covered, and every table has the primary key that logical replication needs", async () => {
  const covered = (await listSequences(client)).map(({ sequence }) => sequence);
  // This sequence fills no column, so it cannot be behind one.
  const unstored = "consumer.dead_letter_version";
  expect(new Set([...covered, unstored])).toEqual(
    new Set(await values("select seqrelid::regclass::text from pg_sequence")),
  );
  expect(covered[0]).toBe('delivery."position"');
  expect(
    await values(
      "select relname from pg_stat_user_tables where relid not in (select indrelid from pg_index where indisprimary)",
    ),
  ).toEqual([]);
});

test("the doctor reports sequences that are behind, and migrating advances them", async () => {
  await expect(addDeliveries(1)).rejects.toMatchObject({ code: "23505" });
  expect(await doctor()).toMatchObject({
    status: "problem",
    message: expect.stringContaining('delivery."position", delivery.delivery_id_seq.'),
  });
  await migrate({ url: suite.url, logger: silentLogger });
  expect((await addDeliveries(1))[0]).toBeGreaterThan(50_003);
  expect(await doctor()).toMatchObject({ status: "ok" });
  expect(await advanceSequences(client)).toEqual([]);
});

test("positions are advanced after only the ids were repaired and storing went on", async () => {
  await client.query("select setval('delivery.delivery_id_seq', 3)");
  await addDeliveries(1_500);
  expect(await advanceSequences(client)).toEqual(['delivery."position"']);
  expect((await addDeliveries(1))[0]).toBeGreaterThan(50_003);
});

test("a sequence that another session takes further meanwhile is not moved back", async () => {
  let advancing: Promise<unknown> | undefined;
  await transaction(suite.db, async (tx) => {
    await tx.query({ text: "select nextval('delivery.position')" });
    advancing = advanceSequences(client);
    const waiting =
      "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    await expect.poll(() => values(waiting)).toEqual([1]);
    await tx.query({ text: "select setval('delivery.position', 900000)" });
  });
  await advancing;
  expect(await addDeliveries(1)).toEqual([900_001]);
});

test("positions are advanced if only the deliveries of a catch-up are left", async () => {
  await client.query("update delivery.delivery set position = position - (1::int8 << 52)");
  await advanceSequences(client);
  expect((await addDeliveries(1))[0]).toBeGreaterThan(50_003);
});

function openBudget(): Budget {
  const groups = ["database", "kafka", "outbox", "admin", "search", "tail", "delivery"] as const;
  const config = loadConfig(groups, { WEIR_DATABASE_URL: suite.url });
  return createBudget({ kind: "serve", pools: servePools(config), config, settings: {}, log: silentLogger });
}

test.each(["write", "maintain", "deliver", "admin", "pull"] as const)(
  "the pool %s advances the sequences before its first statement",
  async (name) => {
    await using budget = openBudget();
    expect((await addDeliveries(1, budget.open(name)))[0]).toBeGreaterThan(50_003);
  },
);

test("a running process advances the sequences when it has had to reconnect", async () => {
  await using budget = openBudget();
  const db = budget.open("write");
  const [before] = await addDeliveries(1, db);
  await client.query("select setval('delivery.position', 1)");
  db.dropConnections();
  await expect.poll(() => db.countConnections().idle).toBe(0);
  expect((await addDeliveries(1, db))[0]).toBeGreaterThan(before as number);
});

test("a locked table delays neither ingest nor further connections to a database that has been checked", async () => {
  await using running = openBudget();
  const db = running.open("write");
  using _busy = Object.assign(await db.pool.connect(), {
    [Symbol.dispose](this: pg.PoolClient) {
      this.release();
    },
  });
  await transaction(suite.db, async (tx) => {
    await tx.query({ text: "lock table delivery.delivery" });
    await using starting = openBudget();
    expect([await values("select 1", db), await values("select 1", starting.open("append"))]).toEqual([
      [1],
      [1],
    ]);
  });
});
