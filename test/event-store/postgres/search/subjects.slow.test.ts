import * as fc from "fast-check";
import type pg from "pg";
import { beforeAll, expect, test } from "vitest";

import { toErased } from "#core/erasures/erased.ts";
import { type Filter } from "#core/filter/tree.ts";
import { cursorOf } from "#core/store/search.ts";
import { ALL_EVENTS, type Visibility } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";
import { candidateTimesOf } from "#event-store/postgres/search/planner/candidate-times.ts";
import { planSearch } from "#event-store/postgres/search/planner/plan.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { narrowBySubject } from "#event-store/postgres/search/row-groups/subjects.ts";
import { selectAll, selectStatement } from "#event-store/postgres/search/sql.ts";
import { cacheOf } from "#event-store/row-groups/cache.ts";
import { loadGroups } from "#event-store/row-groups/load.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";

import { expire } from "../../../support/persist.ts";
import { recordStatements } from "../../../support/recorded-statements.ts";
import { openDatabase, useDatabase } from "../../../support/postgres/fixture.ts";
import { filters, globRuns, storedEvents } from "../../../support/event-store/filter-cases.ts";
import { NOW } from "../../../support/event-store/filter-values.ts";
import { createOracle, erase, offsetsOf, type Oracle } from "../../../support/event-store/fixture.ts";
import { claim, openRollupDatabase, sketches, store } from "../rollups/fixture.ts";

const suite = useDatabase();
const EVENTS = 400;
const STEP = 80;
const GROUPING = { extensions: [], minOffsets: 1 };

let matching: Oracle;

// Groups that overlap in time, one that lacks its subjects, erased events, and a last step that is not grouped.
beforeAll(async () => {
  const [sampled = []] = await fc.sample(storedEvents(EVENTS), { numRuns: 1 });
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
  // Each connection pool has its own cache: one stays empty, one has every other group, and one has all.
  const pools = [suite.db, { ...suite.db }, { ...suite.db }];
  const { rows: groups } = await suite.db.pool.query<{ id: string; events: number }>(
    "select id, events from events.row_group",
  );
  for (const [index, group] of groups.entries())
    for (const db of pools.slice(1 + (index % 2)))
      await loadGroups({ db }, [group], () => ({ parts: ["subject"], times: "exact" }), undefined).next();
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
    pool: fc.nat(pools.length - 1),
  });
  await fc.assert(
    fc.property(cases, async ({ runs, other, order, skipped, limit, wanted, pool }) => {
      const db = pools[pool]!;
      const glob: Filter = { kind: "glob", field: { kind: "string", name: "subject" }, runs };
      const filter: Filter = other
        ? { kind: "and", of: [glob, ...(other.kind === "and" ? other.of : [other])] }
        : glob;
      const after = skipped === undefined ? undefined : cursorOf(all[skipped]!);
      const expected = offsetsOf(matching(filter, order, after));
      const request = { filter, now: NOW, order, after, limit };
      const query = { ...request, filter: await narrowBySubject(db, { ...request, limit: wanted }) };
      const page = selectStatement('"offset"', query, planSearch(query, statistics));
      expect(await selectOffsets(page)).toEqual(expected.slice(0, limit));
      // Summaries have no cursor, and read the newest first.
      const whole = { filter, now: NOW, order: "time desc", after: undefined, limit: wanted } as const;
      const summarized = { ...whole, filter: await narrowBySubject(db, whole) };
      const parameters = createParameters();
      const every = `${selectAll('"offset"', summarized, statistics, parameters)} order by 1`;
      const ascending = offsetsOf(matching(filter)).toSorted((a, b) => Number(a - b));
      expect(await selectOffsets(parameters.statement(every))).toEqual(ascending);
      if (expected.length > 0) seen.matches += 1;
      seen[candidateTimesOf(query.filter)!.rest === undefined ? "complete" : "withRest"] += 1;
    }),
    { numRuns: 150 },
  );
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(15);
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

test("once subjects are cached, a search reads none, and follows a late event, an erasure, an expiry and each tenant's view", async () => {
  const { db } = await openRollupDatabase();
  const old = new Date();
  old.setUTCMonth(old.getUTCMonth() - 3, 1);
  const start = Date.now() - 3_600_000;
  const events = sketches(0, 12_001, (index) => ({
    time: new Date(start + 100 * (index % 12_000)).toISOString(),
    ...(index === 777 && { time: old.toISOString(), acceptTime: old.getTime() }),
    type: "a",
    subject: index === 12_000 ? "late/777" : `orders/${index}`,
    extensions: new Map([["tenant", index === 1_777 ? "acme" : "other"]]),
  }));
  await store(db, await claim(db), events.slice(0, 12_000), 12_000n);
  while ((await groupRows(db, GROUPING))!.lag > 0);
  await db.pool.query("analyze events.event");
  const recorded = recordStatements(db);
  const query = {
    filter: filterOf('subject = "*777"'),
    now: Date.now(),
    order: "time",
    after: undefined,
    size: 50,
  } as const;
  async function search(visibility: Visibility = ALL_EVENTS): Promise<number[]> {
    const page = await createEventStore(recorded).page({ ...query, visibility, isInteractive: true });
    await expect.poll(() => cacheOf(recorded).isLoading, { timeout: 60_000 }).toBe(false);
    return offsetsOf(page.events).map(Number);
  }
  const [expiring, ...recent] = Array.from({ length: 12 }, (_, index) => 1_000 * index + 777);
  expect(await search()).toEqual([expiring, ...recent]);
  const { length } = recorded.statements;
  expect(await search()).toEqual([expiring, ...recent]);
  // The list of groups, and the page.
  expect(recorded.statements).toHaveLength(length + 2);
  const publicTypes = new Set(["a"]);
  expect(await search({ tenant: "acme", publicTypes })).toEqual([1_777]);
  expect(await search({ tenant: "other", publicTypes })).toEqual([expiring, ...recent.slice(1)]);

  await store(db, await claim(db), events.slice(12_000), 12_001n);
  expect(await search()).toEqual([expiring, 12_000, ...recent]);
  await groupRows(db, GROUPING);
  await erase({ db, store: createEventStore(db) }, [events[1_777]!], NOW);
  await expire(db, new Date(old.getTime() + 62 * 86_400_000), { drop: false });
  // The first search finds new groups, and the second has them in the cache.
  const rest = [12_000, ...recent.slice(1)];
  expect([await search(), await search()]).toEqual([rest, rest]);
});

test("while grouping is behind, the groups that exist still serve", async () => {
  const { db } = await openRollupDatabase();
  const start = Date.now() - 3_600_000;
  const sketch = (index: number) => ({
    time: new Date(start + index).toISOString(),
    subject: `orders/${index}`,
  });
  await store(db, await claim(db), sketches(0, 10, sketch), 10n);
  await groupRows(db, GROUPING);
  await store(db, await claim(db), sketches(10, 20, sketch), 100_000n);
  // The planner believes this count.
  await db.pool.query(`
    update pg_class set reltuples = 1000000 where oid in (select tableoid from events.event)`);
  const query = {
    filter: filterOf('subject = "*7"'),
    now: Date.now(),
    order: "time",
    after: undefined,
  } as const;
  expect(candidateTimesOf(await narrowBySubject(db, { ...query, limit: 50 }))).toMatchObject({
    ranges: [{ from: start + 7 }, { from: start + 17 }],
    rest: undefined,
  });
});
