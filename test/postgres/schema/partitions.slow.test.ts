import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type Age } from "#core/store/age.ts";
import { PARTITIONS } from "#event-store/postgres/partitions/catalog.ts";
import { changePartitions } from "#event-store/postgres/partitions/change.ts";
import { removePartition } from "#event-store/postgres/retention/expire-long.ts";
import { endPartitionEarly } from "#event-store/postgres/partitions/end-early.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import {
  analyzeNewPartitions,
  countDefaultRows,
  countPartitionsAhead,
  listDefaultPartitionMonths,
  ensureMonthlyPartition,
  ensurePartitions,
} from "#event-store/postgres/partitions/partitions.ts";
import { transaction } from "#postgres/db/tx.ts";
import { getEvent } from "#event-store/postgres/lookup.ts";

import { createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const insert = (events: readonly StoredEvent[]): Promise<unknown> =>
  transaction(suite.db, (tx) => insertEvents(tx, events));
const partitionOf = async ({ event }: StoredEvent): Promise<string | undefined> => {
  const { rows } = await suite.db.pool.query<{ name: string }>(
    "select tableoid::regclass::text as name from events.event where source = $1 and id = $2",
    [event.source, event.id],
  );
  return rows[0]?.name;
};

test("eight partitions are created, from four months back to three ahead, and only once", async () => {
  const now = new Date("2031-01-31T23:59:59Z");
  const names = ["2030_09", "2030_10", "2030_11", "2030_12", "2031_01", "2031_02", "2031_03", "2031_04"];
  expect(await ensurePartitions(suite.db, now)).toEqual(names.map((name) => `event_${name}`));
  expect(await ensurePartitions(suite.db, now)).toEqual([]);
  expect(await countPartitionsAhead(suite.db, now)).toBe(3);
  expect(await countPartitionsAhead(suite.db, new Date("2031-04-01T00:00:00Z"))).toBe(0);
  expect(await ensurePartitions(suite.db, new Date("2031-02-01T00:00:00Z"))).toEqual(["event_2031_05"]);
});

test("partition bounds are in UTC, whatever the database's time zone", async () => {
  await using db = openDatabase(`${suite.url}?options=-c%20TimeZone=Asia/Kolkata`);
  await ensurePartitions(db, new Date("2041-06-15T00:00:00Z"));
  const at = (time: string, offset: bigint): StoredEvent => sketchEvent({ time, offset });
  const events = [
    at("2041-05-31T23:59:59.999999999Z", 0n),
    at("2041-06-01T00:00:00Z", 1n),
    at("2041-06-30T23:59:59.999999Z", 2n),
    at("2041-07-01T05:29:59+05:30", 3n),
    at("2041-07-01T05:30:00+05:30", 4n),
  ];
  await insert(events);
  expect(await Promise.all(events.map(partitionOf))).toEqual([
    "events.event_2041_05",
    "events.event_2041_06",
    "events.event_2041_06",
    "events.event_2041_06",
    "events.event_2041_07",
  ]);
});

test("a partition has the same statistics targets as the parent table", async () => {
  await ensurePartitions(suite.db, new Date("2046-06-15T00:00:00Z"));
  const targetsOf = async (table: string): Promise<readonly unknown[]> => {
    const { rows } = await suite.db.pool.query({
      text: "select attname, attstattarget from pg_attribute where attrelid = $1::regclass and attnum > 0 and attstattarget >= 0 order by 1",
      values: [table],
    });
    return rows;
  };
  const targets = await targetsOf("events.event");
  expect(targets).toHaveLength(12);
  expect(await targetsOf("events.event_2046_06")).toEqual(targets);
});

test("a new partition is analyzed once, when it has enough events", async () => {
  await ensurePartitions(suite.db, new Date("2086-06-15T00:00:00Z"));
  const data = randomBytes(1_000);
  const events = Array.from({ length: 1_500 }, (_, index) =>
    sketchEvent({
      time: new Date(Date.UTC(2086, 5, 1) + index * 1_000).toISOString(),
      offset: BigInt(index),
      data,
    }),
  );
  await insert(events.slice(0, 10));
  expect(await analyzeNewPartitions(suite.db)).toEqual([]);
  await insert(events.slice(10));
  expect(await analyzeNewPartitions(suite.db)).toEqual(["event_2086_06"]);
  expect(await analyzeNewPartitions(suite.db)).toEqual([]);
});

test("concurrent processes create each partition once", async () => {
  const now = new Date("2051-06-15T00:00:00Z");
  const made = await Promise.all([1, 2, 3, 4].map(() => ensurePartitions(suite.db, now)));
  expect(made.flat().toSorted()).toEqual([2, 3, 4, 5, 6, 7, 8, 9].map((month) => `event_2051_0${month}`));
});

test("rows in the default partition are counted, and move when their monthly partition is created", async () => {
  const events = [
    "2061-05-31T23:59:59Z",
    "2061-06-01T00:00:00Z",
    "2061-06-30T12:00:00Z",
    "2071-01-01T00:00:00Z",
  ].map((time, index) => sketchEvent({ time, offset: BigInt(index), data: new Uint8Array([index]) }));
  const before = await countDefaultRows(suite.db);
  await insert(events);
  expect(await countDefaultRows(suite.db)).toBe(before + 4);
  await ensurePartitions(suite.db, new Date("2061-10-01T00:00:00Z")); // from June on
  expect(await Promise.all(events.map(partitionOf))).toEqual([
    "events.event_default",
    "events.event_2061_06",
    "events.event_2061_06",
    "events.event_default",
  ]);
  expect(await countDefaultRows(suite.db)).toBe(before + 2);
  for (const stored of events) {
    const { source, id } = stored.event;
    expect((await getEvent(suite.db, { source, id }, ALL_EVENTS))?.event).toEqual(stored);
  }
  const again = await transaction(suite.db, (tx) => insertEvents(tx, events));
  expect(again.written).toEqual([]);
});

test("a query that starts while rows are being moved finds them", async () => {
  const event = sketchEvent({ time: "2066-06-15T00:00:00Z", offset: 0n });
  await insert([event]);
  const waiting = async (): Promise<number | null> => {
    const text =
      "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    return (await suite.db.pool.query(text)).rowCount;
  };
  await suite.db.pool.query(
    `create function stall() returns trigger language plpgsql set lock_timeout = 0
       as $$ begin perform pg_advisory_xact_lock(1); return old; end $$;
     create trigger stall before delete on events.event_default for each row execute function stall()`,
  );
  const pending = await transaction(suite.db, async (tx) => {
    // Blocks the move, but no query.
    await tx.query({ text: "select pg_advisory_xact_lock(1)" });
    const moved = ensureMonthlyPartition(suite.db, "2066-06");
    await expect.poll(waiting).toBe(1);
    const found = partitionOf(event);
    await expect.poll(waiting).toBe(2);
    return [moved, found];
  });
  expect(await Promise.all(pending)).toEqual(["made", "events.event_2066_06"]);
  await suite.db.pool.query("drop function stall cascade");
});

test("months in the earliest and latest years get the right partitions", async () => {
  const months = ["0001-01", "0050-06", "0099-12", "9999-12"];
  const events = months.map((month, index) =>
    sketchEvent({ time: `${month}-15T00:00:00Z`, offset: BigInt(index) }),
  );
  // An event without a time, in a record whose timestamp is before year 1.
  const ancient = sketchEvent({
    time: undefined,
    offset: 9n,
    acceptTime: Date.parse("-000043-03-15T00:00:00Z"),
  });
  await insert([...events, ancient]);
  const found = (await listDefaultPartitionMonths(suite.db)).filter(({ month }) => /BC$|^0|^9/.test(month));
  expect(found).toEqual(["0044-03 BC", ...months].map((month) => ({ month, rows: 1n })));
  for (const month of months) expect(await ensureMonthlyPartition(suite.db, month)).toBe("made");
  expect(await Promise.all(events.map(partitionOf))).toEqual(
    months.map((month) => `events.event_${month.replace("-", "_")}`),
  );
});

test("a month whose table was detached gets a partition with another name", async () => {
  expect(await ensureMonthlyPartition(suite.db, "2101-01")).toBe("made");
  expect(await ensureMonthlyPartition(suite.db, "2101-01")).toBe("attached");
  await suite.db.pool.query("alter table events.event detach partition events.event_2101_01");
  expect(await ensureMonthlyPartition(suite.db, "2101-01")).toBe("made");
  const event = sketchEvent({ time: "2101-01-31T23:00:00Z", offset: 0n });
  await insert([event]);
  expect(await partitionOf(event)).toBe("events.event_2101_01_v2");
});

test("creating a partition fails after a lock timeout, and succeeds once the lock is released", async () => {
  const now = new Date("2081-06-15T00:00:00Z");
  const blocker = await suite.db.pool.connect();
  try {
    await blocker.query("begin");
    await blocker.query("select from events.event_default"); // an open reader
    await expect(ensurePartitions(suite.db, now)).rejects.toMatchObject({ code: "55P03" });
  } finally {
    await blocker.query("rollback");
    blocker.release();
  }
  expect(await ensurePartitions(suite.db, now)).toHaveLength(8);
});

test("no change to the partitions lets other sessions queue behind its lock requests for over 200 ms", async () => {
  const now = new Date("2151-01-15T12:00:00Z");
  const march = { from: Date.parse("2151-03-01"), before: Date.parse("2151-04-01") };
  await using stack = new AsyncDisposableStack();
  const db = stack.use(openDatabase(stack.use(await createTestDatabase()).url));
  // Each statement that blocks readers notes how long it was allowed to wait.
  await db.pool.query(
    `create table waits (statement text, wait interval);
     create function note() returns event_trigger language plpgsql as $$ begin
       insert into waits values (current_query(), current_setting('lock_timeout')::interval); end $$;
     create event trigger note on ddl_command_start when tag in ('ALTER TABLE', 'DROP TABLE') execute function note()`,
  );
  await ensureMonthlyPartition(db, "2151-01");
  await ensureMonthlyPartition(db, "2151-03");
  await endPartitionEarly(db, now, silentLogger, ONE_DAY);
  await removePartition(db, march, { drop: true, preserve: () => Promise.resolve() });
  const { rows } = await db.pool.query<{ action: string; isBrief: boolean }>(
    `select substring(statement from 'attach|detach|add constraint|drop table') as action,
       bool_and(wait between '1 ms' and '200 ms') as "isBrief"
     from waits where statement ~ 'attach|detach|add constraint|drop table' group by 1 order by 1`,
  );
  expect(rows).toEqual(
    ["add constraint", "attach", "detach", "drop table"].map((action) => ({ action, isBrief: true })),
  );
});

test("a change outlasts a reader that ends soon, and is tried only once beside a long one", async () => {
  const reader = await suite.db.pool.connect();
  let attempts = 0;
  const change = (patienceMs: number, beforeSecond?: string) =>
    changePartitions(
      suite.db,
      async (tx) => {
        if (++attempts === 2 && beforeSecond) await reader.query(beforeSecond);
        await tx.query({ text: "lock table only events.event" });
      },
      patienceMs,
    );
  try {
    await reader.query("begin; select from events.event; select pg_sleep(0.5)");
    await expect(change(500)).rejects.toMatchObject({ code: "55P03" });
    expect(attempts).toBe(1);
    attempts = 0;
    await change(600_000, "rollback");
  } finally {
    reader.release(true);
  }
});

test("an open write transaction and the creation of a partition do not block each other", async () => {
  const now = new Date("2091-06-15T00:00:00Z");
  await transaction(suite.db, async (tx) => {
    await insertEvents(tx, [sketchEvent({ offset: 0n })]);
    expect(await ensurePartitions(suite.db, now)).toHaveLength(8);
    await insertEvents(tx, [sketchEvent({ offset: 1n })]);
  });
});

test("partitions of different sizes fit together when the retention changes", async () => {
  const now = new Date("2136-02-27T12:00:00Z");
  const create = async (retention?: Age): Promise<string> =>
    (await ensurePartitions(suite.db, now, retention)).join(" ").replaceAll("event_2136_", "");
  expect(await create({ months: 0, days: 1 })).toBe("02_26 02_27 02_28 02_29 03_01 03_02 03_03 03_04 03_05");
  expect(await create({ months: 0, days: 32 })).toBe(
    "01_22_31 02_01_07 02_08_14 02_15_21 02_22_25 03_06_07 03_08_14 03_15_21",
  );
  expect(await create()).toBe("event_2135_10 event_2135_11 event_2135_12 01_01_21 03_22_31 04 05");

  const events = ["02-25T23:59:59", "02-29T00:00:00", "03-31T23:59:59", "04-01T00:00:00"].map((time) =>
    sketchEvent({ time: `2136-${time}Z`, offset: 0n }),
  );
  await insert(events);
  await create({ months: 0, days: 1 });
  expect(await Promise.all(events.map(partitionOf))).toEqual(
    ["02_22_25", "02_29", "03_22_31", "04"].map((name) => `events.event_2136_${name}`),
  );
  const { rows } = await suite.db.pool.query<{ is_right: boolean }>(
    `select distinct pg_get_expr(relpartbound, oid) = format('FOR VALUES FROM (%L) TO (%L)', starts, ends) as is_right
     from ${PARTITIONS} join pg_class using (oid)`,
  );
  expect(rows).toEqual([{ is_right: true }]);
});

const ONE_DAY: Age = { months: 0, days: 1 };

/** Stores an event at noon, and returns its partition. */
async function storeOn(day: string): Promise<string | undefined> {
  const event = sketchEvent({ time: `${day}T12:00:00Z`, offset: 0n });
  await insert([event]);
  return partitionOf(event);
}

test.each([
  { year: 2141, newest: 15, age: ONE_DAY, last: 16, next: "17" },
  { year: 2142, newest: 18, age: ONE_DAY, last: 18, next: "19" },
  { year: 2143, newest: 15, age: { months: 2, days: 0 }, last: 21, next: "22_31" },
])(
  "a shorter retention on 15 January ends the month on day $last",
  async ({ year, newest, age, last, next }) => {
    const now = new Date(`${year}-01-15T12:00:00Z`);
    await ensureMonthlyPartition(suite.db, `${year}-01`);
    const event = sketchEvent({ time: `${year}-01-${newest}T00:00:00Z`, offset: 0n });
    await insert([event]);
    await Promise.all([1, 2].map(() => endPartitionEarly(suite.db, now, silentLogger, age)));
    expect(await partitionOf(event)).toBe(`events.event_${year}_01_01_${last}`);
    expect(await storeOn(`${year}-01-${last}`)).toBe(`events.event_${year}_01_01_${last}`);
    expect(await storeOn(`${year}-01-${last + 1}`)).toBe(`events.event_${year}_01_${next}`);
  },
);

test("a partition that could not be ended early still takes the whole month's events", async () => {
  await ensureMonthlyPartition(suite.db, "2144-01");
  await transaction(suite.db, async (tx) => {
    await tx.query({ text: "lock table only events.event in access share mode" });
    await endPartitionEarly(suite.db, new Date("2144-01-15T12:00:00Z"), silentLogger, ONE_DAY);
  });
  expect(await storeOn("2144-01-31")).toBe("events.event_2144_01");
});

test("the constraint of a worker that was killed is removed, even without a retention", async () => {
  await ensureMonthlyPartition(suite.db, "2145-01");
  await suite.db.pool.query(
    "alter table events.event_2145_01 add constraint ends_early check (occurred_at < '2145-01-17')",
  );
  await endPartitionEarly(suite.db, new Date(), silentLogger);
  expect(await storeOn("2145-01-31")).toBe("events.event_2145_01");
});
