import pg from "pg";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { inspectConnection } from "#postgres/db/connection.ts";
import { transaction } from "#postgres/db/tx.ts";
import { advanceSequences, listSequences } from "#postgres/schema/sequences.ts";

import { RESTORE_CHECKS } from "../../../server/restores/diagnose.ts";
import { silentLogger } from "../../support/logger.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
let client: pg.Client;
beforeAll(async () => {
  client = new pg.Client({ connectionString: suite.url });
  await client.connect();
});
afterAll(() => client.end());

const values = async (text: string): Promise<unknown[]> =>
  (await suite.db.pool.query({ text, rowMode: "array" })).rows.flat();
const addDeliveries = (count: number): Promise<unknown[]> =>
  values(`insert into delivery.delivery (occurred_at, event_hash, subscription, order_key, data_size, source, event_id)
    select now(), gen_random_uuid(), 1, 1, 0, '/', n from generate_series(1, ${count}) as n returning position::int`);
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
  expect(new Set(covered)).toEqual(new Set(await values("select seqrelid::regclass::text from pg_sequence")));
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
