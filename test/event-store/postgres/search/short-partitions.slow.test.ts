import { expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";
import { ensurePartitions } from "#event-store/postgres/partitions/partitions.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";

import { createOracle, offsetsOf } from "../../../support/event-store/fixture.ts";
import { expire } from "../../../support/persist.ts";
import { openDatabase } from "../../../support/postgres/fixture.ts";
import { claim, differences, openRollupDatabase, rollUpAll, sketches, store } from "../rollups/fixture.ts";

const HOUR_MS = 3_600_000;
const START = Date.parse("2021-05-22T00:00:00Z");
const now = Date.parse("2021-06-12T00:00:00Z");

test("searches, summaries and statistics are right over weeks and days, also after some have expired", async () => {
  const { db, url } = await openRollupDatabase();
  await ensurePartitions(db, new Date(now), { months: 0, days: 9 });
  await ensurePartitions(db, new Date(now), { months: 0, days: 40 });
  const events = sketches(0, (now - START) / HOUR_MS, (hour) => ({
    time: new Date(START + hour * HOUR_MS).toISOString(),
    type: hour % 50 === 0 ? "rare" : "common",
  }));
  await store(db, await claim(db), events, BigInt(events.length));
  await rollUpAll(db);
  await groupRows(db, { extensions: [], minOffsets: 1 });
  await db.pool.query("analyze events.event");

  await using searching = openDatabase(url, { settings: SEARCH_SETTINGS });
  const { periods } = await storeStatistics(searching);
  expect(periods.map(({ from, before }) => (before - from) / (24 * HOUR_MS))).toEqual([
    10,
    2,
    ...Array<number>(9).fill(1),
  ]);
  const reader = createEventStore(searching);

  async function compareWith(kept: readonly StoredEvent[]): Promise<void> {
    const matching = createOracle(kept);
    for (const text of [
      "type = common",
      "type = rare",
      "rare",
      'time >= "2021-06-02T12:00:00Z" time < "2021-06-07T01:00:00Z"',
    ])
      for (const order of ["time", "time desc"] as const) {
        const query = { filter: filterOf(text), visibility: ALL_EVENTS, now, order };
        const expected = matching(query.filter, order);
        const page = await reader.page({ ...query, after: undefined, size: 60 });
        expect(offsetsOf(page.events)).toEqual(offsetsOf(expected.slice(0, 60)));
        expect((await reader.count({ ...query, limit: 1_000 })).value).toBe(expected.length);
        const { buckets } = (await reader.histogram(query)).value!;
        expect(buckets.reduce((sum, { count }) => sum + count, 0)).toBe(expected.length);
      }
    expect(await differences(db)).toEqual([]);
  }

  await compareWith(events);
  await expire(db, new Date("2021-06-05T23:59:59Z"));
  await compareWith(events.filter((each) => occurredAt(each) >= BigInt(Date.parse("2021-06-05")) * 1_000n));
});
