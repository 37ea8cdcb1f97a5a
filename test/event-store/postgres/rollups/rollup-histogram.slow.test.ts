import { beforeAll, describe, expect, test } from "vitest";

import { filterOf } from "#core/testing/event-sketch.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { MAX_VALUES, rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { MAX_TAIL } from "#event-store/postgres/rollups/counts.ts";
import {
  histogramFromRollups,
  type HistogramRow,
  type IntervalScale,
} from "#event-store/postgres/rollups/histogram.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { persistBatch } from "../../../support/persist.ts";

const suite = useDatabase();
const DAY = 86_400;
const SCALE: IntervalScale = {
  intervals: [1_800, 3_600, 10_800, 21_600, 43_200, DAY, 7 * DAY, 30 * DAY],
  maxBuckets: 120,
};
const NOW = Date.UTC(2026, 10, 28, 10, 20, 30);

let claim: Claim;
let next = 0;
beforeAll(async () => {
  claim = await takeOver(suite.db, { group: "g", topic: "events", partition: 0, owner: "test" });
});

/** Stores events at distinct, deterministic times within the last `days` days. */
async function store(count: number, days = 30): Promise<void> {
  const events = Array.from({ length: count }, (_, index) => {
    const at = next + index;
    return sketchEvent({
      offset: BigInt(at),
      time: new Date(NOW - ((at * 7_919_777) % (days * DAY * 1_000))).toISOString(),
      type: `t.${at % 5}`,
      source: `/s/${at % 3}`,
      extensions: new Map(at % 26 === 0 ? [] : [["severitynumber", String(at % 26)]]),
    });
  });
  next += count;
  await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: BigInt(next) });
}

const fromRollups = (text: string, db = suite.db): Promise<readonly HistogramRow[] | undefined> =>
  histogramFromRollups(db, { filter: filterOf(text), now: NOW }, SCALE);

/** The histogram counted directly from the events: interval, bucket, severity (0 for none), count. */
async function count(text: string): Promise<number[][]> {
  const filter = filterOf(text);
  const parameters = createParameters();
  const matches = filter === undefined ? "true" : compileFilter(filter, { parameters, now: NOW });
  const { rows } = await suite.db.pool.query<{ at: number; severity: number | null }>(
    `select floor(extract(epoch from occurred_at))::float8 as at, severity from events.event where ${matches}`,
    [...parameters.values],
  );
  const times = rows.map(({ at }) => at);
  const [first, last] = [Math.min(...times), Math.max(...times)];
  const interval = SCALE.intervals.find((each) => Math.floor(last / each) - Math.floor(first / each) < 120)!;
  const counts = new Map<string, number>();
  for (const { at, severity } of rows) {
    const key = `${interval} ${Math.floor(at / interval)} ${severity === null ? 0 : severity - ((severity - 1) % 4)}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return [...counts]
    .map(([key, events]) => [...key.split(" ").map(Number), events])
    .toSorted((x, y) => x[1]! - y[1]! || x[2]! - y[2]!);
}

const sorted = (rows: readonly HistogramRow[]): number[][] =>
  rows
    .map(({ interval, bucket, severity, count: events }) => [interval, bucket, severity, events].map(Number))
    .toSorted((a, b) => a[1]! - b[1]! || a[2]! - b[2]!);

const SUPPORTED: readonly string[] = [
  "",
  "type = t.1",
  'type = "t.*" AND NOT type = t.2',
  "source = /s/1 OR source > /s/1",
  "source = /s/1 AND (severity >= ERROR OR NOT source = /s/1)",
  "severity >= WARN",
  "severity = ERROR",
  "severity < INFO",
  "NOT severity:*",
  "time >= now-7d",
  "time > now-7d time < now-1d severity > DEBUG",
  "time >= 2026-11-20T00:00:00Z",
  "time >= 2026-11-20T00:30:00.000001Z time <= 2026-11-27T23:59:59.999999Z",
  "type = none",
];

describe.each([
  ["no", 0],
  ["some", 1],
  ["all", 2],
] as const)("with %s events rolled up", (_, rolled) => {
  beforeAll(async () => {
    await store(700);
    if (rolled > 0) await rollUp(suite.db);
    if (rolled === 1) await store(300);
  });

  test.each(SUPPORTED)("%j gives the same result as counting the events", async (filter) => {
    expect(sorted((await fromRollups(filter))!)).toEqual(await count(filter));
  });

  test.each([
    "id = x",
    "source = /s/1 OR type > t.3",
    "severity = 13",
    "severity >= 14",
    "severity <= 13",
    "type = t.1 word",
    "receive_time > now-7d",
    "time > now-7d OR type = t.1",
    "NOT time > now-7d",
    "data.x = 1",
    "time >= now-2d",
    "time > now+300d",
    "time >= now-7d time < now-5d",
    "time:*",
  ])("%j is not served from rollups", async (filter) => {
    expect(await fromRollups(filter)).toBeUndefined();
  });
});

test("rollups are not used if a partly covered hour has many events", async () => {
  const insert = (rows: number): Promise<unknown> =>
    suite.db.pool.query(
      `insert into events.event (occurred_at, receive_time, "offset", partition, data_size, source, id, type, topic, principal, tags, extensions, terms)
       select '2026-11-18T10:45:00Z', now(), n, 9, 0, '/edge', n, 'edge', 'events', 'alice', '{}', '{}', '{}' from generate_series(1, $1::int) as n
       on conflict do nothing`,
      [rows],
    );
  await insert(19_000);
  expect(await fromRollups("time >= 2026-11-18T10:30:00Z")).toBeDefined();
  await insert(21_000);
  expect(await fromRollups("time >= 2026-11-18T10:30:00Z")).toBeUndefined();
  expect(await fromRollups("time >= 2026-11-18T11:00:00Z")).toBeDefined();
  await suite.db.pool.query("delete from events.event where source = '/edge'");
});

test("rollups are not used for a source filter if the range has untracked sources", async () => {
  const time = "2026-11-10T10:10:00Z";
  const events = Array.from({ length: MAX_VALUES + 10 }, (_, index) =>
    sketchEvent({ offset: BigInt(next + index), time, type: "many", source: `/m/${index}` }),
  );
  next += events.length;
  await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: BigInt(next) });
  expect(await fromRollups("source = /s/1")).toBeDefined();
  await rollUp(suite.db);
  expect(await fromRollups("source = /s/1")).toBeUndefined();
  expect(await fromRollups("source = /s/1 time > 2026-11-10T11:00:00Z")).toBeDefined();
  const rows = await fromRollups("type = many OR type = t.1");
  expect(sorted(rows!)).toEqual(await count("type = many OR type = t.1"));
});

test("rollups are not used until a large backlog is rolled up", async () => {
  const claimed = await takeOver(suite.db, { group: "g", topic: "events", partition: 5, owner: "test" });
  const event = sketchEvent({ offset: 0n, partition: 5, time: new Date(NOW).toISOString() });
  const store1 = (nextOffset: number): Promise<unknown> =>
    persistBatch(suite.db, claimed, {
      events: [event],
      deadLetters: [],
      skips: [],
      nextOffset: BigInt(nextOffset),
    });
  await store1(MAX_TAIL);
  expect(await fromRollups("")).toBeDefined();
  await store1(MAX_TAIL + 1);
  expect(await fromRollups("")).toBeUndefined();
  while ((await rollUp(suite.db))!.lag > 0) continue;
  expect(sorted((await fromRollups(""))!)).toEqual(await count(""));
});

test("over many months, daily rollups plus pending rows match a count of the events", async () => {
  for (const month of ["2026-05", "2026-06", "2026-07", "2026-08"])
    await ensureMonthlyPartition(suite.db, month);
  await store(2_000, 200);
  while ((await rollUp(suite.db))!.lag > 0) continue;
  await store(100, 200);
  await suite.db.pool.query("analyze events.event");
  // A new pool has no cached statistics.
  await using db = openDatabase(suite.url);
  for (const filter of ["", "severity >= WARN", "type = t.1", "time >= 2026-06-10T07:30:00Z"])
    expect(sorted((await fromRollups(filter, db))!)).toEqual(await count(filter));
  await suite.db.pool.query("update events.rollup_day set count = count + 1");
  expect(sorted((await fromRollups("", db))!)).not.toEqual(await count(""));
  await suite.db.pool.query("update events.rollup_day set count = count - 1");
});

test("rollups are not used if no worker has ever run", async () => {
  await suite.db.pool.query("truncate events.event, events.rollup, events.rollup_era, consumer.checkpoint");
  expect(await fromRollups("")).toBeUndefined();
});
