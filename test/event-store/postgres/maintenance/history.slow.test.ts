import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { transaction } from "#postgres/db/tx.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { PARTITIONS } from "#event-store/postgres/partitions/catalog.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";

import { createHistoryPartitions, type HistoryOptions } from "#event-store/postgres/maintenance/history.ts";
import { createRecordingLogger } from "../../../support/kafka/broker.ts";
import { sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";

const suite = useDatabase();
const NOW = Date.parse("2021-06-15T12:00:00Z");

/** Allows events from June 2011 on. */
function setUp(options: Partial<HistoryOptions> = {}) {
  const log = createRecordingLogger();
  const limits = { timeBehindMs: NOW - Date.parse("2011-06-15T00:00:00Z"), maxPartitions: 100 };
  return { log, ...createHistoryPartitions({ db: suite.db, log, now: () => NOW, ...limits, ...options }) };
}

const eventsIn = (...months: readonly string[]): StoredEvent[] =>
  months.map((month) => sketchEvent({ time: `${month}-01T00:00:00Z`, offset: 0n }));

const insert = (events: readonly StoredEvent[]) => transaction(suite.db, (tx) => insertEvents(tx, events));

/** The partition of each event, without the prefix "event_". */
async function partitionsOf(events: readonly StoredEvent[]): Promise<string[]> {
  const { rows } = await suite.db.pool.query<{ name: string }>({
    text: `select substr(relname, 7) as name from events.event join pg_class on oid = event.tableoid
      where id = any($1) order by array_position($1::text[], id)`,
    values: [events.map(({ event }) => event.id)],
  });
  return rows.map(({ name }) => name);
}

test("only months within the time window get a partition", async () => {
  const timeless = sketchEvent({ time: undefined, acceptTime: Date.parse("2012-03-04"), offset: 0n });
  const events = [...eventsIn("2011-06", "2020-12", "2011-05", "0001-01", "9999-12"), timeless];
  await Promise.all([setUp().prepare(events), setUp().prepare(events)]);
  await insert(events);
  await setUp().sweep();
  expect(await partitionsOf(events)).toEqual([
    "2011_06",
    "2020_12",
    "default",
    "default",
    "default",
    "2012_03",
  ]);
});

test("beyond the limit on partitions, events go to the default one until the limit is raised", async () => {
  const { rowCount } = await suite.db.pool.query(`select from ${PARTITIONS}`);
  const { prepare, log } = setUp({ maxPartitions: rowCount! + 1 });
  const events = eventsIn("2013-01", "2013-02", "2013-07");
  await prepare(events);
  await prepare(events);
  await insert(events);
  expect(await partitionsOf(events)).toEqual(["2013_01", "default", "default"]);
  const warnings = log.lines.filter(([, message]) => message.includes("WEIR_MAX_TABLE_PARTITIONS"));
  expect(warnings).toHaveLength(2);
  await setUp().sweep();
  expect(await partitionsOf(events)).toEqual(["2013_01", "2013_02", "2013_07"]);
});

test("an open reader does not keep events from being stored, and they are moved later", async () => {
  let now = NOW;
  const { prepare, sweep, log } = setUp({ now: () => now });
  const events = eventsIn("2014-01", "2014-02");
  await transaction(suite.db, async (reader) => {
    await reader.query({ text: "select from events.event" });
    await prepare(events);
    await prepare(events);
    await insert(events);
  });
  expect(log.lines).toEqual([["warn", expect.stringContaining("default partition"), expect.anything()]]);
  expect(await partitionsOf(events)).toEqual(["default", "default"]);
  now += 60_000;
  await sweep();
  expect(await partitionsOf(events)).toEqual(["2014_01", "2014_02"]);
});

test("a month that is too large to move is tried only once, and does not hold back other months", async () => {
  let now = NOW;
  const { sweep, log } = setUp({ now: () => now });
  const events = eventsIn("2016-02", "2016-01");
  await insert(events);
  // Moving the rows outlasts the statement timeout on any machine.
  await suite.db.pool.query(
    `create function stall() returns trigger language plpgsql as $$ begin perform pg_sleep(3600); return old; end $$;
     create trigger stall before delete on events.event_default for each row execute function stall()`,
  );
  await sweep();
  await suite.db.pool.query("drop function stall cascade");
  expect(log.lines).toContainEqual([
    "warn",
    expect.stringContaining("took too long"),
    expect.objectContaining({ month: "2016-02" }),
  ]);
  now += 30 * 86_400_000;
  await sweep();
  expect(await partitionsOf(events)).toEqual(["default", "2016_01"]);
  expect(await ensureMonthlyPartition(suite.db, "2016-02")).toBe("made");
  expect(await partitionsOf(events)).toEqual(["2016_02", "2016_01"]);
}, 60_000);

test("late events share a partition for the expired part of their month", async () => {
  const { prepare } = setUp({ retention: { months: 0, days: 7 } });
  const times = ["2021-05-02", "2021-05-30", "2021-06-01", "2021-06-07", "2021-06-08"];
  const events = times.map((day) => sketchEvent({ time: `${day}T00:00:00Z`, offset: 0n }));
  await prepare(events);
  await insert(events);
  expect(await partitionsOf(events)).toEqual([
    "2021_05",
    "2021_05",
    "2021_06_01_07",
    "2021_06_01_07",
    "default",
  ]);
});
