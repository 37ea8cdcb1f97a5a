import { expect, test } from "vitest";

import { createIndexTasks } from "#event-store/postgres/maintenance/indexes.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { dayTable, listAttachedParts } from "#event-store/postgres/retention/catalog.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { maintain, noonOf, openTestDatabase } from "../../../support/short-retention.ts";
import { shortRule } from "../../../support/retention.ts";

const TERMS = "{fastupdate=on,gin_pending_list_limit=65536}";
const RECEIVE = "{autosummarize=off}";
const DEFAULT_TERMS = "events.event_default_terms_blocks_of_idx";
const DEFAULT_RECEIVE = "events.event_default_timezone_timezone1_idx";

/** Returns a function that runs a round of the tasks. */
function createRound(db: Database): () => Promise<void> {
  const tasks = createIndexTasks(db);
  return async () => {
    for (const task of tasks) await task.run(new Date(), new AbortController().signal);
  };
}

/** The distinct options of the tables' GIN and BRIN indexes. */
async function listOptions(db: Database, condition = "true"): Promise<string[]> {
  const { rows } = await db.pool.query<{ options: string }>(`
    select distinct reloptions::text as options from pg_class join pg_am on pg_am.oid = relam
    where relkind = 'i' and relname like 'event%' and amname in ('gin', 'brin') and ${condition} order by 1`);
  return rows.map(({ options }) => options);
}

/** Adds about 2.5 block ranges to the default partition. */
async function fill(db: Database): Promise<void> {
  await db.pool.query(`
    insert into events.event (occurred_at, receive_time, "offset", partition, data_size, source, id, type, topic, principal, tags, extensions, terms)
    select '1990-01-01Z', now(), n, 0, 0, '/test', gen_random_uuid(), 'test', 'events', repeat('a', 1400), '{}', '{}', '{}'
    from generate_series(1, 1600) as n`);
}

/** Counts the ranges of the default partition that have no summary, by summarizing them. */
async function countUnsummarized(db: Database): Promise<number> {
  return (await db.pool.query("select brin_summarize_new_values($1) as count", [DEFAULT_RECEIVE])).rows[0]
    .count;
}

test("a new table gets its index options at once", async () => {
  const db = await openTestDatabase();
  await ensureMonthlyPartition(db, "2020-01");
  expect(await listOptions(db, "relname like 'event_2020%'")).toEqual([RECEIVE, TERMS]);
});

test("the maintain role sets the index options of a day table that an older worker has created", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(2, "/api");
  await maintain(db, rule, noonOf(10));
  const [part] = await listAttachedParts(db.pool);
  const { rows } = await db.pool.query(
    "select indexrelid::regclass as name from pg_index where indrelid = $1::regclass and pg_get_indexdef(indexrelid) like '%brin%'",
    [`events.${dayTable(part!, noonOf(10))}`],
  );
  await db.pool.query(`alter index ${rows[0].name} set (autosummarize = on)`);
  await maintain(db, rule, noonOf(10));
  expect(await listOptions(db)).toEqual([RECEIVE, TERMS]);
});

test("an existing table gets its index options once it is not in use", async () => {
  const db = await openTestDatabase();
  const round = createRound(db);
  await transaction(db, async (tx) => {
    await tx.query({ text: "select from events.event_default where terms @> '{1}'" });
    await round();
    expect(await listOptions(db)).toContain("{autosummarize=on}");
  });
  await round();
  expect(await listOptions(db)).toEqual([RECEIVE, TERMS]);
});

test("an operator's own limit for a pending list is kept", async () => {
  const db = await openTestDatabase();
  await db.pool.query(`alter index ${DEFAULT_TERMS} set (gin_pending_list_limit = 4096)`);
  await createRound(db)();
  expect(await listOptions(db)).toContain("{fastupdate=on,gin_pending_list_limit=4096}");
});

test("every full block range is summarized, also after a round in which the table was locked", async () => {
  const db = await openTestDatabase();
  await db.pool.query("alter table events.event_default set (autovacuum_enabled = off)");
  const round = createRound(db);
  await round();
  await fill(db);
  await round();
  await fill(db);
  await fill(db);
  await transaction(db, async (tx) => {
    await tx.query({ text: "lock table events.event_default in share update exclusive mode" });
    await round();
  });
  await round();
  // The last range is not full.
  expect(await countUnsummarized(db)).toBe(1);
});
