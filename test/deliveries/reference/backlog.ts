import assert from "node:assert/strict";

import pg from "pg";

import { type Database } from "#postgres/db/pool.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";

import { createTestDatabase } from "../../support/database.ts";
import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createServiceFolder, NOT_DURABLE, startLocalPostgres } from "../../support/local-services.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { type Case } from "./pairs.ts";
import { createRealSubscription, type RealSubscription } from "./real.ts";
import { MAX_ROUNDS } from "./receivers.ts";

// Builds a backlog with one more event behind it, and measures the work of draining it.

/** A backlog to build. With a maximum age, all its events are too old. */
export interface Backlog extends Case {
  /** The date of each event. By default they rise. */
  readonly dateOf?: (index: number, size: number) => number;
}

/** A PostgreSQL of its own, because a transaction in any other database can keep dead rows in the way of reads. */
export interface BacklogDatabase extends AsyncDisposable {
  readonly db: Database;
  /** Replaces all deliveries with a backlog of this size. */
  build(backlog: Backlog, size: number): Promise<RealSubscription>;
  /** Counts the rows and index entries of deliveries that `work` reads, and the rows that it updates. */
  count(work: () => Promise<unknown>): Promise<{ readonly read: number; readonly updated: number }>;
  /** Begins a long-running transaction. Until it ends, each read that passes a finished delivery's index entry counts it. */
  holdSnapshot(): Promise<AsyncDisposable>;
}

const LAST = "last";
const STORED_AT_ONCE = 500;
const EVENTS_PER_KEY = 4;

const cannotMove = (): Promise<void> =>
  Promise.reject(new Error("This database has no clock that can be moved."));
const REAL_TIME: Clock = { now: Date.now, advance: cannotMove, stop: cannotMove, reset: async () => {} };

const COUNTS = `
select (seq_tup_read + (select sum(idx_tup_read) from pg_stat_user_indexes where relid = tables.relid))::float8 as read,
  n_tup_upd::float8 as updated
from pg_stat_user_tables as tables where relid = 'delivery.delivery'::regclass`;

/** @param hasClock a delay needs a clock that can be moved, which makes statements slower. */
export async function startBacklogDatabase(hasClock: boolean): Promise<BacklogDatabase> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-backlogs-");
  stack.defer(remove);
  const { urlOf, stop } = await startLocalPostgres(folder, { ...NOT_DURABLE, autovacuum: "off" });
  stack.defer(stop);
  const { url } = await createTestDatabase(urlOf("postgres"));
  // One session, because only a session itself can be made to report its counts.
  const db = stack.use(
    openDatabase(url, { poolSize: 1, settings: { ...PULL_SETTINGS, ...(hasClock && CLOCK_SETTINGS) } }),
  );
  const clock = hasClock ? await installClock(db) : REAL_TIME;
  const owned = stack.move();

  async function totals(): Promise<{ read: number; updated: number }> {
    await db.pool.query("select pg_stat_force_next_flush()");
    return (await db.pool.query(COUNTS)).rows[0];
  }

  return {
    db,
    async build({ settings, keys, dateOf = (index) => index }, size) {
      await db.pool.query("truncate delivery.delivery");
      const real = await createRealSubscription(db, clock, settings, []);
      const waited = settings.maxAge === undefined ? 0 : 2 * settings.maxAge;
      for (let index = 0; index < size; index++) {
        // Even keys share a partition, so that the events are stored in this order.
        const key = keys === "one hot key" ? 0 : 2 * (index % Math.ceil(size / EVENTS_PER_KEY));
        real.accept({ id: `e${index}`, key, type: "good", waited, date: dateOf(index, size) });
      }
      for (let stored = 0; stored < size; stored += STORED_AT_ONCE) await real.store(0, STORED_AT_ONCE);
      real.accept({ id: LAST, key: 1, type: "good", waited: 0 });
      await real.store(1, 1);
      if (settings.delay !== undefined) await clock.advance(Math.ceil(settings.delay) * 3_600_000);
      return real;
    },
    async count(work) {
      const before = await totals();
      await work();
      const after = await totals();
      return { read: after.read - before.read, updated: after.updated - before.updated };
    },
    async holdSnapshot() {
      const client = new pg.Client(url);
      await client.connect();
      await client.query("begin isolation level repeatable read; select");
      return { [Symbol.asyncDispose]: () => client.end() };
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/**
 * Makes successful attempts until nothing is left. If the backlog can only be delivered one event at a time, it stops at the event
 * behind the backlog.
 */
export async function drain(
  { receiver }: RealSubscription,
  { settings, keys, demand = {} }: Case,
): Promise<void> {
  const { kind, ordered, maxAge } = settings;
  const isSerial = ordered && keys === "one hot key" && kind !== "coalescing pull" && maxAge === undefined;
  let begun: string[] = [];
  let hasLast = false;
  for (let round = 0; !hasLast || (!isSerial && begun.length > 0); round++) {
    assert(round < MAX_ROUNDS, "The backlog does not drain.");
    if (kind === "push") await Promise.all(begun.map((id) => receiver.end(id, "SUCCEEDED")));
    await receiver.begin(100, demand, begun);
    begun = receiver.begun.splice(0).flat();
    hasLast ||= begun.includes(LAST);
  }
}
