import { expect, test } from "vitest";

import { createIndexTerms } from "#event-store/postgres/maintenance/merge-terms.ts";
import { listPartitions } from "#event-store/postgres/partitions/catalog.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createTestDatabase } from "../../../support/database.ts";
import { silentLogger as log } from "../../../support/logger.ts";
import { openDatabase } from "../../../support/postgres/fixture.ts";

const soon = { timeout: 30_000, interval: 25 };
const MEBIBYTE = 1024 * 1024;
/** Each new term costs the merge a walk down the index, so merging these is several times as slow as storing them. */
const NEW_TERMS = "array(select (random() * 2e9)::int from generate_series(1, 1000) where n > 0)";
/** These take 24 kB of pending list an event, but next to no space once they are merged. */
const SAME_TERMS = "array(select generate_series(1, 1000))";
const LEAVES = "pg_partition_tree('events.event_terms_idx') where isleaf";
const PAUSE_ATTEMPTS = `select count(*) from pg_stat_activity
  where datname = current_database() and wait_event_type = 'Lock' and query like '%in share mode%'`;

/** Like a persist worker, it begins with the checkpoints. */
async function store(db: Database, count: number, terms: string): Promise<void> {
  await db.pool.query(`
    lock table consumer.checkpoint in row exclusive mode;
    insert into events.event (occurred_at, receive_time, "offset", partition, data_size, source, id, type, topic, principal, tags, extensions, terms)
    select now(), now(), n, 0, 0, '/test', gen_random_uuid(), 'test', 'events', 'alice', '{}', '{}', ${terms}
    from generate_series(1, ${count}) as n`);
}

/** A database without autovacuum, which also merges pending lists. */
async function open(): Promise<AsyncDisposable & { readonly url: string; readonly db: Database }> {
  const stack = new AsyncDisposableStack();
  const { url } = stack.use(await createTestDatabase());
  const db = stack.use(openDatabase(url));
  await db.pool.query("create extension pgstattuple");
  for (const { name } of await listPartitions(db.pool))
    await db.pool.query(`alter table events.${name} set (autovacuum_enabled = off)`);
  return { url, db, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

async function read(db: Database, query: string): Promise<number> {
  return Number((await db.pool.query<[string]>({ text: query, rowMode: "array" })).rows[0]![0]);
}

function indexBytes(db: Database): Promise<number> {
  return read(db, `select sum(pg_relation_size(relid)) from ${LEAVES}`);
}

function pendingPages(db: Database): Promise<number> {
  return read(db, `select sum((pgstatginindex(relid)).pending_pages) from ${LEAVES}`);
}

/** Runs the index role with a short interval, which shortens its first time limit. Half of the statement timeout is its last. */
function startRole(url: string, statementTimeoutMs = 2_000) {
  const db = openDatabase(url, { statementTimeoutMs });
  const telemetry = createTelemetry(log);
  const role = createIndexTerms({ db, telemetry, log, intervalMs: 50 });
  const stopping = new AbortController();
  const running = role.run(stopping.signal);
  return {
    unhealthyReason: () => role.unhealthyReason,
    pendingBytes: async (): Promise<number> => {
      return Number(/^weir_store_terms_pending (.+)$/m.exec((await telemetry.page()).body)?.[1]);
    },
    async [Symbol.asyncDispose]() {
      stopping.abort();
      await running;
      await db[Symbol.asyncDispose]();
    },
  };
}

/** Stores on three connections without a pause, until it is disposed or has stored 30 million terms. */
function keepStoring(db: Database) {
  let remaining = 1_500;
  const storing = Promise.all(
    Array.from({ length: 3 }, async () => {
      while (remaining > 0) {
        remaining -= 1;
        await store(db, 20, NEW_TERMS);
      }
    }),
  );
  return {
    isRunning: () => remaining > 0,
    async [Symbol.asyncDispose]() {
      remaining = 0;
      await storing;
    },
  };
}

test("a merge finishes while events are stored faster than their terms can be merged", async () => {
  await using database = await open();
  await using load = keepStoring(database.db);
  await expect.poll(() => pendingPages(database.db), soon).toBeGreaterThan(100);
  await using role = startRole(database.url, 30_000);
  await expect.poll(role.unhealthyReason, soon).toBeUndefined();
  expect(load.isRunning()).toBe(true);
  await expect.poll(role.pendingBytes, soon).toBeGreaterThan(0);
});

test("the pages that a cancelled merge has freed are used again", async () => {
  await using database = await open();
  const { db } = database;
  await store(db, 1_000, NEW_TERMS);
  const before = await pendingPages(db);
  const merging = mergeTerms(db);
  await expect.poll(() => pendingPages(db), { ...soon, interval: 1 }).toBeLessThan(before);
  await db.pool.query(`select pg_cancel_backend(pid) from pg_locks
    where locktype = 'advisory' and database = (select oid from pg_database where datname = current_database())
      and objid = hashtext('weir.terms')::oid`);
  expect(await merging).toMatchObject({ unfinished: "timed out" });
  expect(await pendingPages(db)).toBeGreaterThan(0);
  await mergeTerms(db);
  const bytes = await indexBytes(db);
  await store(db, 500, NEW_TERMS);
  expect(await indexBytes(db)).toBe(bytes);
});

test("without the index role, storing merges a long pending list itself and uses its pages again", async () => {
  await using database = await open();
  await store(database.db, 5_000, SAME_TERMS);
  // Their pending lists take 120 MB in all.
  expect(await indexBytes(database.db)).toBeLessThan(80 * MEBIBYTE);
});

test("while an index is locked, the role reports its backlog and does not pause storing", async () => {
  await using database = await open();
  const { db, url } = database;
  await using role = startRole(url);
  await expect.poll(role.pendingBytes, soon).toBe(0);
  await using impatient = openDatabase(url, { settings: { lock_timeout: "1" } });
  await transaction(db, async (tx) => {
    await tx.query({ text: "reindex index events.event_default_terms_blocks_of_idx" });
    await expect.poll(role.unhealthyReason, soon).toMatch(/waiting for a lock/);
    await db.pool.query(`insert into consumer.checkpoint (group_id, topic, partition, epoch, owner, records)
      values ('persist', 'events', 0, 1, 'worker', 1000)`);
    await expect.poll(() => read(db, PAUSE_ATTEMPTS), soon).toBe(1);
    await store(impatient, 1, "'{1}'");
    await expect.poll(role.pendingBytes, soon).toBe(1_000 * 1024);
  });
  await expect.poll(role.unhealthyReason, soon).toBeUndefined();
  await expect.poll(role.pendingBytes, soon).toBe(0);
});

test("a transaction that keeps storing from being paused does not keep terms from being merged", async () => {
  await using database = await open();
  const { db, url } = database;
  await store(db, 400, NEW_TERMS);
  await transaction(db, async (tx) => {
    await tx.query({ text: "lock table consumer.checkpoint in row exclusive mode" });
    await using role = startRole(url, 30_000);
    await expect.poll(role.unhealthyReason, soon).toBeUndefined();
  });
  expect(await pendingPages(db)).toBe(0);
});
