import { readFileSync } from "node:fs";
import pg from "pg";
import { expect, test } from "vitest";

import { hideEvents } from "#event-store/postgres/move/tables.ts";
import { transaction } from "#postgres/db/tx.ts";

import { createDatabaseBefore } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";

function readMigration(name: string): string {
  return readFileSync(new URL(`../../../migrations/${name}`, import.meta.url), "utf8");
}

test("the comments of existing table partitions are replaced too, while a batch is being stored", async () => {
  await using database = await createDatabaseBefore("0043");
  await using stack = new AsyncDisposableStack();
  const [writer, migrator] = [new pg.Client(database.url), new pg.Client(database.url)];
  for (const client of [writer, migrator]) {
    await client.connect();
    stack.defer(() => client.end());
  }
  await writer.query("begin; lock events.event, events.duplicate, consumer.checkpoint in row exclusive mode");

  await migrator.query(readMigration("0043_comments.sql"));

  const { rows } = await migrator.query(`
    select distinct col_description(attrelid, attnum) as comment
    from pg_partition_tree('events.event') join pg_attribute on attrelid = relid and attname = 'offset'`);
  expect(rows).toEqual([{ comment: "With topic and partition: the position of the event in Kafka." }]);
});

test("indexes get their comments while every table and index is being written, also during a move to OpenSearch", async () => {
  await using database = await createDatabaseBefore("0145");
  await using stack = new AsyncDisposableStack();
  const [writer, migrator] = [new pg.Client(database.url), new pg.Client(database.url)];
  for (const client of [writer, migrator]) {
    await client.connect();
    stack.defer(() => client.end());
  }
  await transaction(stack.use(openDatabase(database.url)), hideEvents);
  const tables = await writer.query<{ name: string }>(
    "select relid::regclass::text as name from pg_stat_user_tables",
  );
  await writer.query("begin");
  // Planning a write locks the table and its indexes as the write would.
  for (const { name } of tables.rows) await writer.query(`explain delete from ${name}`);

  await migrator.query("set lock_timeout = '10s'");
  await migrator.query(readMigration("0145_index_comments.sql"));

  const { rows } = await migrator.query(`
    select col_description(attrelid, attnum) as comment
    from pg_attribute where attrelid = 'events.moved_event'::regclass and attname = 'offset'`);
  expect(rows).toEqual([
    { comment: "With topic and partition: the position of the event in the event log." },
  ]);
});
