import { expect, test } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";

import { erase } from "../../../support/event-store/fixture.ts";
import { claim, differences, openRollupDatabase, rollUpAll, sketches, store } from "./fixture.ts";

test("erased events are counted without their severity, whether or not they were rolled up", async () => {
  const { db } = await openRollupDatabase();
  const events = sketches(0, 12, (index) => ({
    type: `type${index % 2}`,
    extensions: new Map(index % 3 === 0 ? [] : [["severitytext", index === 1 ? "FATAL" : "INFO"]]),
  }));
  const claimed = await claim(db);
  await store(db, claimed, events.slice(0, 8), 8n);
  await rollUpAll(db);
  await store(db, claimed, events.slice(8), 12n);
  const erased = events.filter((_, index) => index < 5 || index === 10);
  await erase({ db, store: createEventStore(db) }, erased, Date.now());
  await rollUpAll(db);
  expect(await differences(db)).toEqual([]);
  const { rows } = await db.pool.query(
    "select severity, sum(count)::int as count from events.rollup where kind = 0 group by severity order by severity",
  );
  // Four events never had a severity, and four lost theirs, including the only FATAL one.
  expect(rows).toEqual([
    { severity: 0, count: 8 },
    { severity: 3, count: 4 },
  ]);
});
