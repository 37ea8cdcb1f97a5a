import fc from "fast-check";
import type pg from "pg";
import { beforeAll, expect, test } from "vitest";

import { toErased } from "#core/erasures/erased.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { type Filter } from "#core/filter/tree.ts";
import { cursorOf } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { narrowBySubject } from "#event-store/postgres/search/row-groups/subjects.ts";
import { candidateTimesOf } from "#event-store/postgres/search/planner/candidate-times.ts";
import { planSearch } from "#event-store/postgres/search/planner/plan.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { selectAll, selectStatement } from "#event-store/postgres/search/sql.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";

import { openDatabase, useDatabase } from "../../../postgres/fixture.ts";
import { filters, globRuns, storedEvents } from "../../filter-cases.ts";
import { NOW } from "../../filter-values.ts";
import { createOracle, erase, offsetsOf, type Oracle } from "../../fixture.ts";
import { claim, openRollupDatabase, sketches, store } from "../rollups/fixture.ts";

const suite = useDatabase();
const EVENTS = 400;
const STEP = 80;
const GROUPING = { extensions: [], minOffsets: 1 };

let matching: Oracle;

// Groups that overlap in time, one that lacks its subjects, erased events, and a last step that is not grouped.
beforeAll(async () => {
  const [sampled = []] = fc.sample(storedEvents(EVENTS), 1);
  const events = sampled.map((each, index) => ({
    ...each,
    event: { ...each.event, id: `e${index}`, ...(index === 100 && { subject: `paid${"s".repeat(300)}` }) },
    position: { ...each.position, partition: 0 },
  }));
  for (let end = STEP; end <= EVENTS; end += STEP) {
    if (end > STEP) await groupRows(suite.db, GROUPING);
    await store(suite.db, await claim(suite.db), events.slice(end - STEP, end), BigInt(end));
  }
  const erased = events.filter((_, index) => index % 90 === 7);
  await erase({ db: suite.db, store: createEventStore(suite.db) }, erased, NOW);
  matching = createOracle(events.map((each) => (erased.includes(each) ? toErased(each, NOW) : each)));
});

async function selectOffsets(statement: pg.QueryConfig) {
  const { rows } = await suite.db.pool.query<{ offset: string }>(statement);
  return rows.map(({ offset }) => BigInt(offset));
}

test("with the times that row groups give for part of a subject, a search finds what the evaluator matches", async () => {
  const statistics = await storeStatistics(suite.db);
  const all = matching(undefined);
  const seen = { matches: 0, complete: 0, withRest: 0 };
  const cases = fc.record({
    runs: fc.oneof(
      globRuns,
      fc.stringMatching(/^[acd1]$/).map((letter) => ["", letter, ""]),
    ),
    other: fc.option(filters, { nil: undefined, freq: 2 }),
    order: fc.constantFrom(...(["time", "time desc"] as const)),
    skipped: fc.option(fc.nat(EVENTS - 1), { nil: undefined, freq: 2 }),
    limit: fc.integer({ min: 1, max: 60 }),
    wanted: fc.constantFrom(1, 5, Infinity),
  });
  await fc.assert(
    fc.asyncProperty(cases, async ({ runs, other, order, skipped, limit, wanted }) => {
      const glob: Filter = { kind: "glob", field: { kind: "string", name: "subject" }, runs };
      const filter: Filter = other
        ? { kind: "and", of: [glob, ...(other.kind === "and" ? other.of : [other])] }
        : glob;
      const after = skipped === undefined ? undefined : cursorOf(all[skipped]!);
      const expected = offsetsOf(matching(filter, order, after));
      const request = { filter, now: NOW, order, after, limit };
      const query = { ...request, filter: await narrowBySubject(suite.db, { ...request, limit: wanted }) };
      const page = selectStatement('"offset"', query, planSearch(query, statistics));
      expect(await selectOffsets(page)).toEqual(expected.slice(0, limit));
      // Summaries have no cursor, and read the newest first.
      const whole = { filter, now: NOW, order: "time desc", after: undefined, limit: wanted } as const;
      const summarized = { ...whole, filter: await narrowBySubject(suite.db, whole) };
      const parameters = createParameters();
      const every = `${selectAll('"offset"', summarized, statistics, parameters)} order by 1`;
      const ascending = offsetsOf(matching(filter)).toSorted((a, b) => Number(a - b));
      expect(await selectOffsets(parameters.statement(every))).toEqual(ascending);
      if (expected.length > 0) seen.matches += 1;
      seen[candidateTimesOf(query.filter)!.rest === undefined ? "complete" : "withRest"] += 1;
    }),
    { numRuns: 300 },
  );
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(30);
});

test("among many events, pages, exports and summaries find part of a subject without a scan", async () => {
  const { db, url } = await openRollupDatabase();
  const start = Date.now() - 3_600_000;
  const events = sketches(0, 12_100, (index) => ({
    time: new Date(start + 100 * index).toISOString(),
    subject: `orders/${index}`,
  }));
  await store(db, await claim(db), events.slice(0, 12_000), 12_000n);
  while ((await groupRows(db, GROUPING))!.lag > 0);
  await store(db, await claim(db), events.slice(12_000), 12_100n);
  await db.pool.query("analyze events.event");
  // Only a scan would notice this change.
  await db.pool.query(`update events.event set subject = 'orders/2077' where "offset" = 5`);
  await using reading = openDatabase(url, { settings: SEARCH_SETTINGS });
  const searched = createEventStore(reading);
  const query = {
    visibility: ALL_EVENTS,
    filter: filterOf('subject = "*2077"'),
    now: Date.now(),
    order: "time",
    after: undefined,
  } as const;
  const expected = offsetsOf([events[2_077]!, events[12_077]!]);
  expect(offsetsOf((await searched.page({ ...query, size: 50 })).events)).toEqual(expected);
  expect(offsetsOf((await Array.fromAsync(searched.export(query))).flatMap((each) => each.events))).toEqual(
    expected,
  );
  expect((await searched.count({ ...query, limit: 100 })).value).toBe(2);
  // The subject's facet leaves out the condition on the subject, and so its times.
  const { value: facets } = await searched.facets({ ...query, fields: ["type", "subject"], values: 3 });
  expect(facets.map(({ values }) => values.length)).toEqual([1, 3]);
  expect(facets[0]?.values[0]?.count).toBe(2);
  const frequent = await searched.page({ ...query, filter: filterOf('subject = "orders/*"'), size: 3 });
  expect(offsetsOf(frequent.events)).toEqual(offsetsOf(events.slice(0, 3)));
});
