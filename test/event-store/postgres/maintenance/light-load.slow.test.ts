import type pg from "pg";
import { expect, test, vi } from "vitest";

import { type Job } from "#core/store/maintenance.ts";
import { createIndexTerms, type IndexTermsOptions } from "#event-store/postgres/maintenance/merge-terms.ts";
import { createRollUp } from "#event-store/postgres/maintenance/roll-up.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { silentLogger as log } from "../../../support/logger.ts";
import { claim, countRolledUp, openRollupDatabase, sketches, store } from "../rollups/fixture.ts";

const INTERVAL_MS = 10;
const HOUR_MS = 3_600_000;

/**
 * Runs a job, and stores the next number of events each time it reaches the statement `stopAt`, which it does once a round.
 * Each round takes one interval by the job's clock. Returns what `observe` saw a round after each step.
 */
async function runRounds(
  create: (options: IndexTermsOptions) => Job,
  stopAt: string,
  counts: readonly number[],
  observe: (db: Database) => Promise<number>,
): Promise<number[]> {
  const { db } = await openRollupDatabase();
  await db.pool.query("create extension pgstattuple");
  // Autovacuum merges pending lists too.
  const { rows } = await db.pool.query<{ name: string }>(
    "select relid as name from pg_partition_tree('events.event') where isleaf",
  );
  for (const { name } of rows) await db.pool.query(`alter table ${name} set (autovacuum_enabled = off)`);
  const claimed = await claim(db);
  const stopping = new AbortController();
  const seen: number[] = [];
  let stored = 0;
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => seen.length * INTERVAL_MS);
  const query = db.pool.query.bind(db.pool);
  const stepping = async (statement: pg.QueryConfig, values?: unknown[]) => {
    if (statement.name === stopAt) {
      const count = counts[seen.length];
      seen.push(await observe(db));
      if (count === undefined) stopping.abort();
      else if (count > 0)
        await store(db, claimed, sketches(stored, stored + count), BigInt((stored += count)));
    }
    return query(statement, values);
  };
  Object.assign(db.pool, { query: stepping });
  await create({ db, log, telemetry: createTelemetry(log), intervalMs: INTERVAL_MS }).run(stopping.signal);
  return seen.slice(1);
}

async function countUnmerged(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(`
    select sum((pgstatginindex(relid)).pending_tuples)::int as count from pg_partition_tree('events.event_terms_idx') where isleaf`);
  return rows[0]!.count;
}

test("the terms of a few events are merged within five rounds although no more follow, and those of a burst at once", async () => {
  const unmerged = await runRounds(
    createIndexTerms,
    "terms.stored-records",
    [10, 10, 10, 0, 0, 0, 10, 1_000],
    countUnmerged,
  );
  expect(unmerged).toEqual([0, 10, 20, 20, 20, 0, 10, 0]);
});

test("a few events are rolled up within five rounds although no more follow, and a burst at once", async () => {
  const counts = [10, 0, 0, 0, 0, 10, 10, 0, 0, 0, 300];
  const rolledUp = await runRounds(createRollUp, "segments.pending.grouped_offset", counts, countRolledUp);
  expect(rolledUp).toEqual([0, 0, 0, 0, 10, 10, 10, 10, 10, 30, 330]);
});

test("the events that a burst has left over are grouped once storing pauses, but those of a light load are not", async () => {
  const countGrouped = async (db: Database): Promise<number> =>
    (await db.pool.query("select coalesce(sum(events), 0)::int as count from events.row_group")).rows[0]
      .count;
  const pause = Array<number>(7).fill(0);
  const counts = [2_100, 300, ...pause, 300, ...pause];
  const grouped = await runRounds(createRollUp, "segments.pending.grouped_offset", counts, countGrouped);
  expect([grouped[1], grouped[8], grouped.at(-1)]).toEqual([2_100, 2_400, 2_400]);
});

test("grouping does not pause while it is far behind", async () => {
  const { db } = await openRollupDatabase();
  const events = [0, 10_000, 20_000].flatMap((offset) => sketches(offset, offset + 1));
  await store(db, await claim(db), events, 100_000n);
  // By the job's clock each step takes hours, so a pause would outlast the test.
  let readings = 0;
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => (readings += 1) * HOUR_MS);
  const stopping = new AbortController();
  const running = createRollUp({ db, log, telemetry: createTelemetry(log), intervalMs: HOUR_MS }).run(
    stopping.signal,
  );
  const countGroups = async () => (await db.pool.query("select from events.row_group")).rowCount;
  try {
    await expect.poll(countGroups, { timeout: 25_000 }).toBe(3);
  } finally {
    stopping.abort();
  }
  await running;
});
