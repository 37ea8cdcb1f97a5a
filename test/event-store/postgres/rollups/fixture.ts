import { expect, onTestFinished } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { moveCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { transaction } from "#postgres/db/tx.ts";

import { createTestDatabase } from "../../../support/database.ts";
import { type EventSketch, openDatabase, sketchEvent } from "../../../support/postgres/fixture.ts";
import { persistBatch } from "../../../support/persist.ts";

/** A database for one test. */
export interface RollupDatabase {
  readonly url: string;
  readonly db: Database;
}

/** Opens a migrated database that is dropped after the test. */
export async function openRollupDatabase(): Promise<RollupDatabase> {
  const database = await createTestDatabase();
  onTestFinished(() => database[Symbol.asyncDispose]());
  const db = openDatabase(database.url);
  onTestFinished(() => db[Symbol.asyncDispose]());
  return { url: database.url, db };
}

/** Claims a partition of the topic "events". */
export const claim = (db: Database, partition = 0, group = "persist"): Promise<Claim> =>
  takeOver(db, { group, topic: "events", partition, owner: "test" });

/** Stores events and advances the checkpoint, as the persist role does. */
export async function store(
  db: Database,
  claimed: Claim,
  events: readonly StoredEvent[],
  nextOffset: bigint,
): Promise<void> {
  const result = await persistBatch(db, claimed, { events, deadLetters: [], skips: [], nextOffset });
  expect(result.outcome).toBe("stored");
}

/** Creates one event per offset in a range. */
export function sketches(
  from: number,
  to: number,
  each: (index: number) => Partial<EventSketch> = () => ({}),
): StoredEvent[] {
  return Array.from({ length: to - from }, (_, index) =>
    sketchEvent({ offset: BigInt(from + index), ...each(from + index) }),
  );
}

/** Rolls up until caught up, and returns the row count of each step. */
export async function rollUpAll(db: Database): Promise<number[]> {
  for (const steps: number[] = []; ;) {
    const { rows, lag } = (await rollUp(db))!;
    steps.push(rows);
    if (lag === 0) return steps;
  }
}

const ROWS = `select kind, hour, value, case when severity is null then 0 else ceil(severity / 4.0)::int end as severity, count(*) as count
  from (
    select date_trunc('hour', occurred_at, 'UTC') as its_hour, date_trunc('day', occurred_at, 'UTC') as its_day, type, source, severity
    from events.event offset 0
  ) as event cross join lateral (
    values (0, its_hour, ''), (1, its_hour, type), (2, its_hour, source), (3, its_day, ''), (4, its_day, type), (5, its_day, source)
  ) as one (kind, hour, value) group by 1, 2, 3, 4`;
// Daily rollups appear as kinds 3 to 5.
const ROLLUPS = `select kind, hour, value, severity, count from events.rollup
  union all select kind + 3, day, value, severity, count from events.rollup_day`;

/** Up to ten differences between the rollups and a direct count of the events. */
export async function differences(db: Database): Promise<unknown[]> {
  const { rows } = await db.pool.query(
    `with counted as materialized (${ROWS}), rollups as (${ROLLUPS})
     (table counted except table rollups) union all (table rollups except table counted) order by 1 limit 10`,
  );
  return rows;
}

/** The number of events in the rollups. */
export async function countRolledUp(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(
    "select coalesce(sum(count), 0)::int as count from events.rollup where kind = 0",
  );
  return rows[0]!.count;
}

/** Moves the group to an offset in every partition, as a restart does. */
export const restart = (db: Database, offset: number): Promise<unknown> =>
  transaction(db, async (tx) => {
    const { rows } = await tx.query<{ partition: number }>({
      text: "select partition from consumer.checkpoint",
    });
    const moves = rows.map(({ partition }) => ({
      topic: "events",
      partition,
      to: BigInt(offset),
      logStart: 0n,
      topicId: undefined,
    }));
    await moveCheckpoints(tx, createEventStore(db), { group: "persist", moves });
  });

/** Generates a backlog of rows in SQL, numbered from `first`. */
export async function fill(db: Database, partition: number, rows: number, first = 0): Promise<void> {
  await db.pool.query(
    `insert into events.event (occurred_at, receive_time, "offset", partition, data_size, severity, source, id, type, topic, principal, tags, extensions, terms)
     select now() - n * interval '1 minute', now(), n * 3, $1::int, 0, n % 24 + 1, '/s' || n % 4, n || '/' || $1::int, 't' || n % 3, 'events', 'alice', '{}', '{}', '{}'
     from generate_series($3::int, $2::int - 1) as n`,
    [partition, first + rows, first],
  );
  await db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, epoch, owner, next_offset, high_water)
     values ('persist', 'events', $1::int, 1, 'test', $2, $2)
     on conflict (group_id, topic, partition) do update set next_offset = $2, high_water = $2, updated_at = now()`,
    [partition, (first + rows) * 3],
  );
}
