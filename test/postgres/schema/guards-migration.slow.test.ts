import { readdirSync, readFileSync } from "node:fs";
import pg from "pg";
import { expect, test } from "vitest";

import { hideEvents } from "#event-store/postgres/move/tables.ts";
import { transaction } from "#postgres/db/tx.ts";

import { createDatabaseBefore } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { queryOnce } from "../../support/postgres/query.ts";

const MIGRATIONS = new URL("../../../migrations/", import.meta.url);
const GUARDS = "0160_drop_unused_guards.sql";
const TRIGGER = "0161_drop_clear_readable_data.sql";
const TRIGGERS = "select from pg_trigger where tgname = 'clear_readable_data'";

function apply(url: string, name: string): Promise<unknown> {
  return queryOnce(url, readFileSync(new URL(name, MIGRATIONS), "utf8"));
}

/** A session that has run `text` in a transaction, which stays open until it is disposed. */
async function begin(url: string, text: string): Promise<AsyncDisposable> {
  const client = new pg.Client(url);
  await client.connect();
  await client.query(`begin; ${text}`);
  return { [Symbol.asyncDispose]: () => client.end() };
}

test("only a verified watermark is kept, and the migration does not wait for a batch that is being stored", async () => {
  await using database = await createDatabaseBefore(GUARDS.slice(0, 4));
  const { url } = database;
  await queryOnce(
    url,
    `insert into consumer.watermark (topic, stored_until, verified_until) values
    ('ahead', to_timestamp(2), to_timestamp(1)), ('equal', to_timestamp(3), to_timestamp(3)), ('unverified', to_timestamp(4), null)`,
  );
  await using _batch = await begin(
    url,
    "lock events.event, consumer.checkpoint, consumer.loss_period, delivery.delivery in row exclusive mode",
  );
  await apply(url, GUARDS);
  expect(
    await queryOnce(
      url,
      "select topic, date_part('epoch', stored_until) as time from consumer.watermark order by topic",
    ),
  ).toEqual([
    { topic: "ahead", time: 1 },
    { topic: "equal", time: 3 },
  ]);
});

test("storing goes on while dropping the events' trigger waits for a long search", async () => {
  await using database = await createDatabaseBefore(TRIGGER.slice(0, 4));
  const { url } = database;
  let migrating: Promise<unknown>;
  {
    await using _search = await begin(url, "select from events.event");
    migrating = apply(url, TRIGGER);
    const waiting = "select from pg_locks where relation = 'events.event'::regclass and not granted";
    await expect.poll(() => queryOnce(url, waiting), { interval: 10, timeout: 10_000 }).toHaveLength(1);
    await queryOnce(url, "set lock_timeout = '5s'; delete from events.event");
  }
  await migrating;
  expect(await queryOnce(url, TRIGGERS)).toEqual([]);
});

test("the events' trigger is also dropped during a move to OpenSearch", async () => {
  await using database = await createDatabaseBefore(TRIGGER.slice(0, 4));
  await using db = openDatabase(database.url);
  await transaction(db, hideEvents);
  await apply(database.url, TRIGGER);
  expect(await queryOnce(database.url, TRIGGERS)).toEqual([]);
});

test("writes go on while the migrations that drop unused columns wait for a long reader", async () => {
  const tables: Readonly<Record<string, string>> = {
    drop_checkpoint_batches: "consumer.checkpoint",
    drop_verified_until: "consumer.watermark",
    drop_rewritten_at: "consumer.dead_letter",
    drop_copy_written_at: "event_log.dead_letter_copy",
    drop_guard_kafka_copies: "admin.erasure",
    drop_leases_on_demand: "delivery.worker",
    recovery_mode_check: "delivery.recovery",
  };
  const files = readdirSync(MIGRATIONS);
  const fileOf = (name: string): string => files.find((file) => file.endsWith(`_${name}.sql`))!;
  await using database = await createDatabaseBefore(fileOf("drop_checkpoint_batches"));
  const { url } = database;
  for (const [name, table] of Object.entries(tables)) {
    let migrating: Promise<unknown>;
    {
      await using _reader = await begin(url, `select from ${table}`);
      migrating = apply(url, fileOf(name));
      const waiting = `select from pg_locks where relation = '${table}'::regclass and not granted`;
      await expect.poll(() => queryOnce(url, waiting), { interval: 10, timeout: 10_000 }).toHaveLength(1);
      await queryOnce(url, `set lock_timeout = '5s'; delete from ${table}`);
    }
    await migrating;
  }
});
