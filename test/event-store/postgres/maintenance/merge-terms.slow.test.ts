import { expect, test } from "vitest";

import { listPartitions, type Partition } from "#event-store/postgres/partitions/catalog.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { transaction } from "#postgres/db/tx.ts";
import { wordTerms } from "#core/search/terms.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createIndexTerms } from "#event-store/postgres/maintenance/merge-terms.ts";
import { createRecordingLogger } from "../../../support/kafka/broker.ts";
import { openDatabase, sketchEvent } from "../../../support/postgres/fixture.ts";
import { queryOnce } from "../../../support/postgres/query.ts";
import { createTestDatabase } from "../../../support/database.ts";

const soon = { timeout: 30_000, interval: 25 };

async function store(db: Database, count: number, subject = "findable"): Promise<void> {
  const events = Array.from({ length: count }, (_, index) => sketchEvent({ offset: BigInt(index), subject }));
  await transaction(db, (tx) => insertEvents(tx, events));
}

/** Disables autovacuum, which merges the pending list of a table that it analyzes. */
async function leavePending(db: Database): Promise<void> {
  await db.pool.query(`do $$
    declare month regclass;
    begin
      for month in select inhrelid from pg_inherits where inhparent = 'events.event'::regclass loop
        execute format('alter table %s set (autovacuum_enabled = off)', month);
      end loop;
    end $$`);
}

async function countFound(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(
    "select count(*)::int as count from events.event where terms @> $1::int4[]",
    [wordTerms("findable")],
  );
  return rows[0]!.count;
}

test("pending entries are merged, and are found both before and after", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await leavePending(db);
  await db.pool.query(
    "alter database current set enable_seqscan = off".replace(
      "current",
      new URL(database.url).pathname.slice(1),
    ),
  );
  await using searching = openDatabase(database.url);
  expect(await mergeTerms(db)).toEqual({ bytes: 0 });
  await store(db, 500);
  expect(await countFound(searching)).toBe(500);
  expect((await mergeTerms(db))!.bytes).toBeGreaterThan(8_192);
  expect(await countFound(searching)).toBe(500);
  expect(await mergeTerms(db)).toEqual({ bytes: 0 });
});

test("a table that retention drops during a merge is no error", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await using dropping = openDatabase(database.url);
  const [{ name }] = (await listPartitions(db.pool)) as [Partition];
  const waiting =
    "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
  const { merging } = await transaction(dropping, async (tx) => {
    await tx.query({ text: `alter table events.event detach partition events.${name}` });
    await tx.query({ text: `drop table events.${name}` });
    const merging = Promise.allSettled([mergeTerms(db)]);
    await expect.poll(() => queryOnce(database.url, waiting), soon).toHaveLength(1);
    return { merging };
  });
  expect(await merging).toMatchObject([{ status: "fulfilled" }]);
});

test("writers leave the merging of a short list to the index role", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await leavePending(db);
  // By default, PostgreSQL makes a writer merge at 4 MiB.
  await store(db, 2_000, Array.from({ length: 200 }, (_, index) => `w${index}`).join(" "));
  expect((await mergeTerms(db))!.bytes).toBeGreaterThan(6 * 1024 * 1024);
});

test("only one process merges at a time", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await leavePending(db);
  const other = await db.pool.connect();
  await other.query("select pg_advisory_lock(hashtext('weir.terms'))");
  expect(await mergeTerms(db)).toBeUndefined();
  await other.query("select pg_advisory_unlock(hashtext('weir.terms'))");
  other.release();
  expect(await mergeTerms(db)).toEqual({ bytes: 0 });
});

test("the role merges repeatedly, and reports the pending bytes and its errors", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await leavePending(db);
  const log = createRecordingLogger();
  const telemetry = createTelemetry(log);
  const role = createIndexTerms({ db, telemetry, log, intervalMs: 200 });
  const stopping = new AbortController();
  const running = role.run(stopping.signal);
  const pending = async (): Promise<number | undefined> => {
    const { body } = await telemetry.page();
    const line = body.split("\n").find((each) => each.startsWith("weir_store_terms_pending "));
    return line === undefined ? undefined : Number(line.split(" ")[1]);
  };
  await expect.poll(pending, soon).toBe(0);
  // A value lasts for only one round, so polling could miss it. Every round acquires a connection.
  const reported: Promise<number | undefined>[] = [];
  db.pool.on("acquire", () => void reported.push(pending()));
  await store(db, 500);
  await expect
    .poll(async () => (await Promise.all(reported)).some((bytes = 0) => bytes > 0), soon)
    .toBe(true);
  await expect.poll(pending, soon).toBe(0);
  await db.pool.query("alter index events.event_terms_idx rename to other_idx");
  await expect.poll(() => role.unhealthyReason, soon).toMatch(/event_terms_idx/);
  await db.pool.query("alter index events.other_idx rename to event_terms_idx");
  await expect.poll(() => role.unhealthyReason, soon).toBeUndefined();
  stopping.abort();
  await running;
});
