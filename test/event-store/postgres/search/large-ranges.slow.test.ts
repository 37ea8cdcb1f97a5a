import { beforeAll, expect, test } from "vitest";

import { planAggregation } from "#core/aggregate/query.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type FacetField, type SearchQuery } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { aggregateEvents } from "#event-store/postgres/search/aggregate.ts";
import { facetEvents } from "#event-store/postgres/search/facets.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { listGroups } from "#event-store/postgres/search/row-groups/list.ts";
import { createGroupSource } from "#event-store/postgres/search/row-groups/source.ts";
import { countEvents, histogramEvents } from "#event-store/postgres/search/summaries.ts";
import { cacheOf } from "#event-store/row-groups/cache.ts";
import { loadGroups } from "#event-store/row-groups/load.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";

import { type EventSketch, openDatabase, useDatabase } from "../../../support/postgres/fixture.ts";
import { createRandom } from "../../../support/random.ts";
import { recordStatements } from "../../../support/recorded-statements.ts";
import { claim, sketches, store } from "../rollups/fixture.ts";
import { countInSql, facetsInSql, histogramInSql } from "./plain-summaries.ts";

// Summaries and aggregations read row groups a batch at a time, over any range. These events are in more groups than one
// statement loads or lists, and the planner believes that they are a thousand times as many.

const suite = useDatabase();
const NOW = Date.UTC(2026, 10, 28, 10, 20, 30);
const DAY_MS = 86_400_000;
const RECENT_DAYS = 40;
/** Each step of the builder makes a group for each of the recent days. */
const STEPS = 10;
const STEP_EVENTS = 2_400;
/** Before the recent days, each day has one event. */
const OLD_DAYS = 1_700;
const UNGROUPED_EVENTS = 200;
const FIELDS: readonly FacetField[] = ["type", "source", "severity", "tags", "ext.tenant"];
const LIMITS = { candidates: 1_000, sample: 100, values: 20 };

const random = createRandom(1);

function randomEvent(index: number, ageMs: number): Partial<EventSketch> {
  const time = NOW - 1 - ageMs;
  const payload = {
    // A column does not keep so long a string, so these events are scanned.
    note: random.chance(0.002) ? "heron".repeat(20) : random.pick(["heron", "egret"]),
    status: random.pick([200, 200, 404, 500, null]),
    amount: random.below(100_000) / 100,
  };
  return {
    time: new Date(time).toISOString(),
    acceptTime: time + (random.chance(0.01) ? DAY_MS : 0),
    type: `t.${random.below(7)}`,
    source: `/s/${random.below(300)}`,
    subject: `orders/${index}`,
    extensions: new Map([
      ["tenant", `x${random.below(3)}`],
      ...(random.chance(0.9) ? [["severitynumber", String(1 + random.below(24))] as const] : []),
      ...(random.chance(0.7) ? [["tags", random.pick(["a", "a,b", "b,c,b"])] as const] : []),
    ]),
    datacontenttype: "application/json",
    data: Buffer.from(JSON.stringify(payload)),
  };
}

beforeAll(async () => {
  const claimed = await claim(suite.db);
  let next = 0;
  async function append(count: number, ageOf: (index: number) => number): Promise<void> {
    const events = sketches(next, next + count, (index) => randomEvent(index, ageOf(index)));
    next += count;
    await store(suite.db, claimed, events, BigInt(next));
  }
  const group = () => groupRows(suite.db, { extensions: [], minOffsets: 1 });
  const recently = (): number => random.below(RECENT_DAYS * DAY_MS);
  await append(OLD_DAYS, (index) => (RECENT_DAYS + index) * DAY_MS);
  await group();
  for (let step = 0; step < STEPS; step += 1) {
    await append(STEP_EVENTS, recently);
    await group();
  }
  await append(UNGROUPED_EVENTS, recently);
  await suite.db.pool.query("analyze events.event");
  await suite.db.pool.query(
    "update pg_class set reltuples = 1000 * reltuples where oid in (select tableoid from events.event)",
  );
}, 120_000);

const queryOf = (text: string): SearchQuery => ({ filter: filterOf(text), now: NOW });

test.each([
  "",
  "tags:a time >= now-40d",
  "type = t.1 severity >= WARN -tags:c time >= now-35d time < now-50h",
  "data.status = 500",
  "data.amount > 499.995 source = /s/1* time >= now-39d",
  'data.note = "her*" time >= now-40d',
  "receive_time >= now-30d NOT data.status < 500",
])("the summaries of %j equal plain SQL, whatever the cache has", async (text) => {
  const query = queryOf(text);
  const expected = [
    await facetsInSql(suite.db, query, FIELDS),
    await histogramInSql(suite.db, query),
    await countInSql(suite.db, query),
  ];
  await using pool = openDatabase(suite.url);
  const db = recordStatements(pool);
  const summarize = async () => [
    await facetEvents(db, { ...query, ...LIMITS, fields: FIELDS }),
    await histogramEvents(db, query),
    await countEvents(db, { ...query, limit: 100_000 }),
  ];
  expect(await summarize()).toEqual(expected);
  cacheOf(db).resize(cacheOf(db).bytes / 2);
  expect(await summarize()).toEqual(expected);
  // The facets and the histogram did not count the table's rows.
  expect(db.statements.filter(({ text: sql }) => /grouping sets|with found/.test(sql))).toEqual([]);
});

test("only the facet with too many distinct values is sampled, and only among many matches", async () => {
  await using db = openDatabase(suite.url);
  const request = { ...LIMITS, fields: ["subject", ...FIELDS] } as const;
  const many = queryOf("tags:a");
  const [subjects, ...others] = await facetEvents(db, { ...many, ...request });
  expect(others).toEqual(await facetsInSql(db, many, FIELDS));
  expect(subjects).toMatchObject({ capped: true, values: { length: 20 } });
  expect(subjects!.sampleSize).toBeGreaterThanOrEqual(LIMITS.sample);
  expect(subjects!.sampleSize).toBeLessThan(await countInSql(db, many));

  const few = queryOf("number(data.amount) < 20");
  expect(await facetEvents(db, { ...few, ...request })).toEqual(await facetsInSql(db, few, request.fields));
});

test("a facet whose column the groups lack is sampled alone", async () => {
  await using db = openDatabase(suite.url);
  const query = queryOf("tags:a time >= now-5d");
  const [region, ...others] = await facetEvents(db, {
    ...query,
    ...LIMITS,
    fields: ["ext.region", ...FIELDS],
  });
  expect(region).toMatchObject({ capped: true, sampleSize: LIMITS.sample });
  expect(others).toEqual(await facetsInSql(db, query, FIELDS));
});

test.each(["", "number(data.amount) < 20", "type = t.1 source = /s/1*"])(
  "a tenant's facets of %j are the same with and without row groups",
  async (text) => {
    await using db = openDatabase(suite.url);
    const visibility = { tenant: "x0", publicTypes: new Set(["t.1", "t.2"]) };
    const facetsOf = (filter: string) =>
      facetEvents(db, {
        ...LIMITS,
        filter: restrictFilter(filterOf(filter), visibility),
        now: NOW,
        fields: ["subject", ...FIELDS],
      });
    // Every event has an id, but row groups cannot tell.
    expect(await facetsOf(text)).toEqual(await facetsOf(`${text} id:*`));
  },
);

test("if reading the groups exceeds the statement timeout, facets are sampled and a histogram fails", async () => {
  const db = { ...suite.db, statementTimeoutMs: 0 };
  const query = queryOf("tags:a");
  expect(await facetEvents(db, { ...query, ...LIMITS, fields: ["type"] })).toMatchObject([
    { capped: true, sampleSize: LIMITS.sample },
  ]);
  await expect(histogramEvents(db, query)).rejects.toThrow(QueryTimeoutError);
});

/** Counts by a period with an empty cache, and says of how many stored groups it has loaded the exact times and the minutes. */
async function timesLoadedFor(text: string, period: string): Promise<{ exact: number; minutes: number }> {
  await using db = openDatabase(suite.url);
  const planned = planAggregation({ groupBy: [period] });
  if (!planned.ok) throw new Error(planned.violations[0].description);
  const query = { ...queryOf(text), visibility: ALL_EVENTS, plan: planned.value };
  const steps = await Array.fromAsync(aggregateEvents(db, query, undefined));
  expect(steps.at(-1)).toMatchObject({ aggregation: { count: await countInSql(db, query) } });
  // The id of a temporary group has spaces.
  const stored = [...cacheOf(db).groups.values()].filter(({ id }) => !id.includes(" "));
  return {
    exact: stored.filter(({ times }) => times.length > 0).length,
    minutes: stored.filter(({ minutes }) => minutes !== undefined).length,
  };
}

test("an aggregation loads exact times only where a bound is, and minutes only where a period ends", async () => {
  expect(await timesLoadedFor("", "day")).toEqual({ exact: 0, minutes: 0 });
  expect(await timesLoadedFor("time >= now-3d", "day")).toEqual({ exact: STEPS, minutes: 0 });
  expect(await timesLoadedFor("time >= now-3d", "hour")).toEqual({ exact: STEPS, minutes: 3 * STEPS });
});

test("an aggregation of a value that hardly occurs loads no groups, although the planner expects many matches", async () => {
  expect(await timesLoadedFor("ext.tenant = nobody time >= now-30d", "hour")).toEqual({
    exact: 0,
    minutes: 0,
  });
});

test("an evicted group is emptied, but not while a query is using it", async () => {
  await using db = openDatabase(suite.url);
  const range = { from: NOW - DAY_MS, before: NOW };
  const { groups } = (await listGroups(db, { range, maxUngrouped: UNGROUPED_EVENTS }, undefined))!;
  const load = () =>
    loadGroups(
      createGroupSource(db, { filter: undefined, now: 0 }),
      groups,
      () => ({ parts: ["type"], times: "exact" }),
      undefined,
    );
  const [first, second] = [load(), load()];
  const [{ group }] = (await first.next()).value;
  const { codes } = group.columns.get("type");
  await second.next();
  cacheOf(db).resize(0);
  await first.return(undefined);
  expect([codes.length, group.times.length]).toEqual([group.events, group.events]);
  await second.return(undefined);
  expect([codes.length, group.times.length, group.columns.size]).toEqual([0, 0, 0]);
});

test("concurrent summaries are exact while they evict each other's groups", async () => {
  await using db = openDatabase(suite.url);
  cacheOf(db).resize(500_000);
  const queries = ["tags:a", "data.amount > 300", "severity >= WARN"].map((text) =>
    queryOf(`${text} time >= now-30d`),
  );
  const facets = queries.map((query) => facetEvents(db, { ...query, ...LIMITS, fields: FIELDS }));
  const histograms = queries.map((query) => histogramEvents(db, query));
  expect(await Promise.all([...facets, ...histograms])).toEqual(
    await Promise.all([
      ...queries.map((query) => facetsInSql(db, query, FIELDS)),
      ...queries.map((query) => histogramInSql(db, query)),
    ]),
  );
});
