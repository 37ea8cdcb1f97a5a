import { beforeAll, expect, test } from "vitest";

import { filterOf } from "#core/testing/event-sketch.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type FacetField } from "#core/store/search.ts";
import { facetEvents } from "#event-store/postgres/search/facets.ts";
import { addPrefilters } from "#event-store/postgres/search/planner/prefiltered-windows.ts";
import { storeStatistics } from "#event-store/postgres/search/planner/statistics.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { countEvents, histogramEvents } from "#event-store/postgres/search/summaries.ts";

import { recordStatements } from "../../../support/recorded-statements.ts";
import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { claim, store } from "../rollups/fixture.ts";
import { countInSql, facetsInSql, histogramInSql } from "./plain-summaries.ts";

// For many events, facets, histogram and total come from row groups, which count every event without
// reading its row.

const suite = useDatabase();
const NOW = Date.UTC(2026, 10, 28, 10, 20, 30);
const DAY_MS = 86_400_000;
const EVENTS = 16_000;
const FIELDS: readonly FacetField[] = ["type", "source", "subject", "severity", "tags", "ext.tenant"];

beforeAll(async () => {
  const events = Array.from({ length: EVENTS }, (_, index) =>
    sketchEvent({
      offset: BigInt(index),
      time: new Date(NOW - 1 - ((index * 7_919_777) % DAY_MS)).toISOString(),
      type: `t.${index % 7}`,
      source: `/s/${index % 40}`,
      subject: `${[" ü", "\ue000", "😀"][index % 3]!}${index % 4_001}`,
      extensions: new Map([
        ["tenant", `x${index % 4 === 0 ? 0 : index % 30}`],
        ...(index % 26 === 0 ? [] : [["severitynumber", String(index % 26)] as const]),
        ...(index % 5 === 0 ? [] : [["tags", index % 2 === 0 ? "a,b,a" : `b,c${index % 25}`] as const]),
      ]),
      datacontenttype: "application/json",
      data: Buffer.from(JSON.stringify({ note: index % 3 === 0 ? "heron" : "egret" })),
    }),
  );
  await store(suite.db, await claim(suite.db), events, BigInt(EVENTS));
  await suite.db.pool.query("analyze events.event");
  while ((await groupRows(suite.db, { extensions: ["tenant"] }))!.lag > 0) continue;
});

test.each([
  "time >= now-1d",
  "type = t.1 time >= now-1d",
  "source = /s/1* severity >= WARN time >= now-20h time < now-2h",
  "ext.tenant = x1* -tags:b time >= now-1d",
  "heron (severity < 9 OR tags:*) time >= now-1d",
])("the facets, histogram and total of %j count all events", async (text) => {
  const query = { filter: filterOf(text), now: NOW };
  const db = recordStatements(suite.db);
  const facets = await facetEvents(db, {
    ...query,
    fields: FIELDS,
    candidates: 100,
    sample: 10,
    values: 20,
  });
  expect(facets).toEqual(await facetsInSql(suite.db, query, FIELDS));
  expect(await histogramEvents(db, query)).toEqual(await histogramInSql(suite.db, query));
  expect(await countEvents(db, { ...query, limit: 100_000 })).toBe(await countInSql(suite.db, query));
  expect(await countEvents(db, { ...query, limit: 11 })).toBe(11);
  // Only the few ungrouped rows were read from the event table.
  for (const statement of db.statements) expect(statement.text).toMatch(/row_group|rollup_era/);
});

test("a tenant's summaries count only what it sees, and its facets are capped as they are without row groups", async () => {
  const visibility = { tenant: "x0", publicTypes: new Set(["t.1", "t.2"]) };
  const query = { filter: restrictFilter(filterOf("time >= now-1d"), visibility), now: NOW };
  const same = "ext.tenant = x0 (type = t.1 OR type = t.2) time >= now-1d";
  const [db, facet] = [recordStatements(suite.db), { fields: ["source"], sample: 10, values: 20 } as const];
  expect(await facetEvents(db, { ...query, ...facet, candidates: EVENTS })).toEqual(
    await facetsInSql(suite.db, { filter: filterOf(same), now: NOW }, ["source"]),
  );
  for (const statement of db.statements) expect(statement.text).toMatch(/row_group|rollup_era/);
  expect(await facetEvents(db, { ...query, ...facet, candidates: 100 })).toMatchObject([{ capped: true }]);
});

test("a source's prefix is prefiltered instead of checking a few thousand events that only share its words", async () => {
  const [window, statistics] = [
    { from: NOW - DAY_MS, before: NOW, scan: "bitmap", candidates: 5_000 } as const,
    await storeStatistics(suite.db),
  ];
  const isPrefiltered = (hasSourcePrefix: boolean): boolean =>
    addPrefilters(
      [window],
      { isNewestFirst: true, pageIndexTerms: undefined, maxRows: 10_000, hasSourcePrefix },
      statistics,
    ).some(({ prefilterLimit }) => prefilterLimit !== undefined);
  expect([true, false].map(isPrefiltered)).toEqual([true, false]);
});

test("among half a million events, facets are exact instead of sampled, but a tenant's stay capped", async () => {
  // The planner believes this count. Each pool reads the statistics for itself.
  await suite.db.pool.query(`
    update pg_class set reltuples = 500000 where oid = (select tableoid from events.event limit 1)`);
  await using db = openDatabase(suite.url);
  const request = { now: NOW, fields: FIELDS, candidates: 100, sample: 10, values: 20 };
  for (const text of ["tags:b time >= now-3d", "type = t.1 time >= now-3d"]) {
    const query = { ...request, filter: filterOf(text) };
    expect(await facetEvents(db, query)).toEqual(await facetsInSql(db, query, FIELDS));
  }
  const filter = restrictFilter(filterOf("time >= now-3d"), { tenant: "x0", publicTypes: new Set(["t.1"]) });
  expect((await facetEvents(db, { ...request, filter })).map(({ capped }) => capped)).toEqual(
    FIELDS.map(() => true),
  );
});
