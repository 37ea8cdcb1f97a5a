import { expect, test, vi } from "vitest";

import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { MAX_VALUES, rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { listExpiredDays, removeShortPeriod } from "#event-store/postgres/retention/expire-short.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { readExpiredTimes } from "#postgres/retention/expired-times.ts";
import { listShortParts, MAX_REMOVED_TYPES } from "#postgres/retention/short-parts.ts";
import { eventHash } from "#postgres/schema/keys.ts";

import { erase } from "../support/event-store/fixture.ts";
import { shortRule } from "../support/retention.ts";
import {
  append,
  DAY_MS,
  HOUR_MS,
  maintain,
  MONTH,
  noonOf,
  openTestDatabase,
  storedEvents,
  sumsFromGroups,
} from "../support/short-retention.ts";

const RULE = shortRule(2, "/api", "/devices/*");
const NEVER = new AbortController().signal;
const NOON = noonOf(10);
const DAY = { from: MONTH + 9 * DAY_MS, before: MONTH + 10 * DAY_MS };
/** The first moment at which that day has expired. */
const LATER = DAY.before + 2 * DAY_MS;

async function openDivided(): Promise<Database> {
  const db = await openTestDatabase();
  await maintain(db, RULE, NOON);
  return db;
}

async function catchUp(db: Database): Promise<void> {
  await rollUp(db);
  await groupRows(db, { extensions: [], minOffsets: 1 });
}

async function ids(db: Database): Promise<string[]> {
  return [...(await storedEvents(db)).keys()];
}

async function select(db: Database, text: string): Promise<unknown[]> {
  return (await db.pool.query({ text, rowMode: "array" })).rows.flat();
}

test("a day goes when all of it has expired, which raises its part's log floor but is no removal by the long retention", async () => {
  const db = await openDivided();
  const store = createEventStore(db);
  await append(
    db,
    { id: "order", source: "/orders", time: NOON },
    { id: "last", source: "/api", time: DAY.before - 1, type: "request" },
    { id: "next", source: "/api", time: DAY.before },
  );
  await maintain(db, RULE, LATER - 1);
  expect(await ids(db)).toEqual(["last", "next", "order"]);
  await maintain(db, RULE, LATER);
  expect(await ids(db)).toEqual(["next", "order"]);
  expect(await store.logFloor("events")).toMatchObject({
    offsets: new Map(),
    short: [{ pattern: "/api", removedTypes: ["request"], offsets: new Map([[0, 2n]]) }],
  });
  expect(await store.retained("events")).toMatchObject({ hasRemovedEvents: false });
  expect((await listShortParts(db)).slice(0, 2)).toMatchObject([
    { pattern: "/api", expiredBefore: DAY.before, removedBefore: DAY.before, removedTypes: ["request"] },
    { pattern: "/devices/*", expiredBefore: DAY.before, removedBefore: undefined, removedTypes: [] },
  ]);
});

test("while a server of Weir 0.14 is connected, the floor of all tails is raised too", async () => {
  const db = await openDivided();
  await append(db, { id: "api", source: "/api", time: NOON });
  // Such a server's sessions lack the lock with which a newer process shows its level.
  const older = await db.pool.connect();
  using _ = { [Symbol.dispose]: () => older.release(true) };
  await older.query("select pg_advisory_unlock_all(); set application_name = 'weir server'");
  await maintain(db, RULE, LATER);
  expect((await createEventStore(db).logFloor("events")).offsets).toEqual(new Map([[0, 1n]]));
});

test("the last receive time of a day is recorded apart from the long retention's, although a replay came later", async () => {
  const db = await openDivided();
  const late = DAY.before + HOUR_MS;
  await append(
    db,
    { id: "late", source: "/api", time: NOON, acceptTime: late },
    { id: "replayed", source: "/api", time: NOON },
    { id: "order", source: "/orders", time: NOON, acceptTime: late + HOUR_MS },
  );
  await maintain(db, RULE, LATER);
  expect((await readExpiredTimes(db, NEVER)).lastReceived).toEqual({ short: late });
});

test("an expiry of Weir 0.14 gets the log floor's receive time, or a later one after a replay or a new log", async () => {
  const db = await openDivided();
  await append(db, { id: "api", source: "/api", time: NOON });
  async function expireAsOlder(): Promise<object> {
    await transaction(db, async (tx) => {
      await tx.query({ text: "set local weir.feature_level = '34'" });
      await tx.query({
        text: `insert into events.log_floor (topic, partition, next_offset, receive_time) values ('events', 0, 5, $1)
          on conflict do nothing`,
        values: [new Date(NOON)],
      });
    });
    return (await readExpiredTimes(db, NEVER)).lastReceived;
  }
  const replay = (offset: number, time: number) =>
    db.pool.query(
      `insert into consumer.replay (replayed_at, "offset", to_offset, partition, to_partition, attempt, group_id, topic, to_topic, principal, cause)
      values ($2, 0, $1, 0, 0, 1, 'persist', 'events', 'events', 'alice', 'auditEntries/1')`,
      [offset, new Date(time)],
    );

  await replay(5, NOON + 2 * HOUR_MS);
  expect(await expireAsOlder()).toEqual({ long: NOON, short: NOON });
  await replay(4, NOON + HOUR_MS);
  expect(await expireAsOlder()).toMatchObject({ long: NOON + HOUR_MS });
  await db.pool.query("update consumer.checkpoint set log_since = $1", [new Date(LATER)]);
  expect(await expireAsOlder()).toMatchObject({ long: LATER });
});

test("a removal that an old release did not record is not forgotten", async () => {
  const db = await openDivided();
  await append(db, { id: "api", source: "/api", time: NOON });
  await db.pool.query(
    "insert into events.log_floor (topic, partition, log_since, next_offset, receive_time) values ('events', 1, '-infinity', 5, now())",
  );
  await maintain(db, RULE, LATER);
  expect(await createEventStore(db).retained("events")).toMatchObject({ hasRemovedEvents: true });
});

test("only a late event of a short source keeps its day for the grace period, in a day table or the late table", async () => {
  const db = await openDivided();
  const acceptTime = LATER - 60_000;
  await append(
    db,
    { id: "day table", source: "/devices/1", time: noonOf(9), acceptTime },
    { id: "late table", source: "/api", time: noonOf(2), acceptTime },
    { id: "punctual", source: "/api", time: NOON },
    { id: "order", source: "/orders", time: NOON, acceptTime },
  );
  await maintain(db, RULE, LATER, { graceMs: HOUR_MS });
  expect(await ids(db)).toEqual(["day table", "late table", "order"]);
  await maintain(db, RULE, LATER + HOUR_MS, { graceMs: HOUR_MS });
  expect(await ids(db)).toEqual(["order"]);
});

test("many late events go in several steps, and the totals agree with the rows after each", async () => {
  const db = await openDivided();
  const late = Array.from({ length: 9 }, (_, n) => ({
    id: `${n}`,
    source: "/api",
    time: noonOf(2) + n * 600_000,
  }));
  await append(db, ...late, { id: "order", source: "/orders", time: noonOf(2) });
  await catchUp(db);
  const counts: unknown[] = [];
  for (const period of await listExpiredDays(db, RULE.short!, noonOf(5), 3)) {
    await removeShortPeriod(db, period, async () => {}, NEVER);
    const [rolledUp] = await select(db, "select sum(count)::int from events.rollup_day where kind = 0");
    counts.push([(await ids(db)).length, rolledUp, (await sumsFromGroups(db))["/api"]?.[1]]);
  }
  expect(counts).toEqual([
    [6, 6, 5],
    [2, 2, 1],
    [1, 1, undefined],
  ]);
});

test("what is erased or rolled up while the day is being counted is counted again", async () => {
  const db = await openDivided();
  const severe = { source: "/orders", extensions: new Map([["severitynumber", "17"]]) };
  const [erased] = await append(
    db,
    { ...severe, id: "erased", time: NOON },
    { id: "api", source: "/api", time: NOON, type: "early" },
  );
  await catchUp(db);
  let removal: Promise<unknown> | undefined;
  await transaction(db, async (tx) => {
    await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.partitions'))" });
    removal = removeShortPeriod(db, { ...DAY, sources: ["/api"] }, async () => {}, NEVER);
    const waiting =
      "select count(*)::int from pg_stat_activity where datname = current_database() and wait_event = 'advisory'";
    await vi.waitFor(async () => expect(await select(db, waiting)).toEqual([1]), { timeout: 30_000 });
    await append(db, { id: "rolled up", source: "/api", time: NOON + HOUR_MS, type: "rolled up" });
    await rollUp(db);
    await append(db, { id: "pending", source: "/api", time: NOON + 2 * HOUR_MS, type: "pending" });
    await createEventStore(db).erase(tx, [{ ...fullKeyOf(erased!), eraseTime: Date.now() }]);
  });
  await removal;
  expect(await select(db, "select severity, count::int from events.rollup where kind = 0")).toEqual([0, 1]);
  expect((await listShortParts(db))[0]!.removedTypes).toEqual(["early", "pending", "rolled up"]);
});

test("an erasure groups each event once, although several tables have a row with its time and place", async () => {
  const db = await openDivided();
  const events = await append(
    db,
    ...["/api", "/devices/1", "/orders"].map((source) => ({ id: source, source, time: NOON })),
  );
  await catchUp(db);
  await erase({ db, store: createEventStore(db) }, events.slice(0, 1), Date.now());
  expect(await sumsFromGroups(db)).toEqual({ "/api": [1, 0], "/devices/1": [1, 1], "/orders": [1, 1] });
  await maintain(db, RULE, LATER);
  expect(await sumsFromGroups(db)).toEqual({ "/orders": [1, 1] });
});

test("a source that the devices have crowded out of the rollups is counted whole afterwards", async () => {
  const db = await openDivided();
  const numbered = (count: number, prefix: string) =>
    Array.from({ length: count }, (_, n) => ({
      id: `${prefix}${n}`,
      source: `${prefix}${n}`,
      type: `${prefix}${n}`,
      time: NOON,
    }));
  await append(db, ...numbered(MAX_VALUES, "/devices/"));
  await rollUp(db);
  await append(
    db,
    { id: "first", source: "/orders", time: NOON },
    { id: "second", source: "/orders", time: NOON },
  );
  await append(db, ...numbered(MAX_VALUES, "/shops/"));
  await rollUp(db);
  await maintain(db, RULE, LATER);
  await append(db, { id: "third", source: "/orders", time: NOON });
  await rollUp(db);
  const store = createEventStore(db);
  const hours = { firstHour: DAY.from / HOUR_MS, endHour: DAY.before / HOUR_MS, intervalHours: 1 };
  const { sources } = await store.overview({ visibility: ALL_EVENTS, ...hours, values: 1 });
  expect(sources).toEqual({ values: [{ value: "/orders", count: 3 }], untracked: 1 });
  const types = await store.listTypes({
    visibility: ALL_EVENTS,
    after: "",
    containing: "/",
    limit: 2_000,
    since: 0n,
  });
  expect(types.size).toBe(MAX_VALUES);
  expect(MAX_VALUES).toBeGreaterThan(MAX_REMOVED_TYPES);
  expect((await listShortParts(db))[1]).toMatchObject({ pattern: "/devices/*", removedTypes: "any" });
});

test("keys and the records of unsuccessful deliveries go with their own events, not with others of the same time", async () => {
  const db = await openDivided();
  const keyed = (key: string) => ({ time: NOON, extensions: new Map([["weiridempotencykey", key]]) });
  const events = await append(
    db,
    { id: "api", source: "/api", ...keyed("a") },
    { id: "ordér", source: "/orders", ...keyed("b") },
  );
  const hashes = events.map(({ event }) => eventHash(event));
  await db.pool.query(
    `with timeless as (insert into events.timeless_key (event_hash, occurred_at) select unnest($1::uuid[]), $2)
    insert into delivery.unsuccessful select $2, now(), unnest($1::uuid[]), 1, enum_first(null::delivery.outcome)`,
    [hashes, new Date(NOON)],
  );
  await maintain(db, RULE, LATER);
  const hash = "replace(event_hash::text, '-', '')";
  expect(
    await select(db, `select coalesce(event_id, ${hash}) from events.timeless_key order by event_id`),
  ).toEqual(["ordér", hashes[1]]);
  expect(await select(db, `select ${hash} from delivery.unsuccessful`)).toEqual([hashes[1]]);
  expect(await select(db, "table events.short_cleanup")).toEqual([]);
});

test("the small row groups that remain of a day are merged", async () => {
  const db = await openDivided();
  for (let n = 0; n < 5; n++) {
    await append(
      db,
      { id: `api ${n}`, source: "/api", time: NOON + n },
      { id: `order ${n}`, source: "/orders", time: NOON + n },
    );
    await catchUp(db);
  }
  await maintain(db, RULE, LATER);
  expect(await select(db, "select events from events.row_group")).toEqual([5]);
  expect(await sumsFromGroups(db)).toEqual({ "/orders": [5, 5] });
});
