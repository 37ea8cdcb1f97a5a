import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { type Database } from "#postgres/db/pool.ts";

import { createEmptyDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";

// test/upgrade/ has releases write their own data. This file has the states that are hard to make a release write.

const MIGRATIONS = join(import.meta.dirname, "../../../migrations");
const stack = new AsyncDisposableStack();
let db: Database;
/** Applies the migrations that come before the one with this name, or all of them. */
let migrateUntil: (name?: string) => Promise<unknown>;

const rowsOf = async (text: string): Promise<unknown[]> => (await db.pool.query(text)).rows;

beforeAll(async () => {
  const { url } = stack.use(await createEmptyDatabase());
  const folder = mkdtempSync(join(tmpdir(), "weir-migrations-"));
  stack.defer(() => rmSync(folder, { recursive: true }));
  migrateUntil = (end) => {
    for (const name of readdirSync(MIGRATIONS).toSorted()) {
      if (name.endsWith(`_${end}.sql`)) break;
      cpSync(join(MIGRATIONS, name), join(folder, name));
    }
    return migrate({ url, folder, logger: silentLogger });
  };
  await migrateUntil("half_open_circuits");
  db = stack.use(openDatabase(url));
  await db.pool.query(`
    insert into delivery.subscription (id, description, filter, ordered, retry, destination)
    select id, '', '', false, '{}', '{"kind": "webhook"}' from unnest(array['a', 'b', 'c']) as id`);
});
afterAll(() => stack.disposeAsync());

test("a half-open circuit becomes open, and keeps its counts", async () => {
  await db.pool.query(`
    insert into delivery.queue (subscription, circuit) select key, case id
      when 'a' then '{"state": "HALF_OPEN", "failures": 5}' when 'b' then '{"state": "CLOSED", "failures": 1}' end::jsonb
    from delivery.subscription`);
  await migrateUntil("fill_delivery_ages");
  expect(await rowsOf("select circuit from delivery.queue order by subscription")).toEqual([
    { circuit: { state: "OPEN", failures: 5 } },
    { circuit: { state: "CLOSED", failures: 1 } },
    { circuit: null },
  ]);
});

test("deliveries without an age get their creation time, and waiting for one of them holds no other", async () => {
  await db.pool.query(`
    insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, created_at, age_from)
    select key, '/', n, now(), gen_random_uuid(), 0, now() - n * interval '1 s', case when n = 1 then 'epoch'::timestamptz end
    from delivery.subscription, generate_series(1, 2500) as n where id = 'a'`);
  const storing = await db.pool.connect();
  stack.defer(() => storing.release());
  await storing.query("begin; select from delivery.delivery where event_id in ('1500', '1600') for update");
  const migrated = migrateUntil();
  await expect
    .poll(
      () =>
        rowsOf(
          "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'",
        ),
      {
        timeout: 9_000,
      },
    )
    .toHaveLength(1);
  await storing.query("select from delivery.delivery for update nowait");
  await storing.query("update delivery.delivery set age_from = 'epoch' where event_id = '1500'; commit");
  await migrated;
  expect(
    await rowsOf(`
      select event_id, age_from = 'epoch' as is_kept from delivery.delivery
      where age_from is distinct from created_at order by event_id`),
  ).toEqual([
    { event_id: "1", is_kept: true },
    { event_id: "1500", is_kept: true },
  ]);
});
