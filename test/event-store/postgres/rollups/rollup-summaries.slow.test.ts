import { beforeAll, describe, expect, test } from "vitest";

import { restrictFilter } from "#core/filter/restrict.ts";
import { withoutField } from "#core/filter/without-field.ts";
import { type Field } from "#core/filter/tree.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { type FacetField } from "#core/store/search.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { SEVERITY_RANGE } from "#event-store/postgres/event-row.ts";
import { facetEvents } from "#event-store/postgres/search/facets.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { countEvents } from "#event-store/postgres/search/summaries.ts";

import { sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { persistBatch } from "../../../support/persist.ts";

// Facets and totals over several days with many events come from the hourly rollups.

const suite = useDatabase();
const NOW = Date.UTC(2026, 10, 28, 10, 20, 30);
const DAYS_MS = 3 * 86_400_000;
/** Too many to count directly. */
const EVENTS = 17_000;
const FIELDS = ["type", "source", "severity"] as const;

beforeAll(async () => {
  const claim = await takeOver(suite.db, { group: "g", topic: "events", partition: 0, owner: "test" });
  const events = Array.from({ length: EVENTS }, (_, index) =>
    sketchEvent({
      offset: BigInt(index),
      time: new Date(NOW - 1 - ((index * 7_919_777) % DAYS_MS)).toISOString(),
      type: `t.${index % 7}`,
      source: `/s/${index % 5}`,
      extensions: new Map(index % 26 === 0 ? [] : [["severitynumber", String(index % 26)]]),
    }),
  );
  await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: BigInt(EVENTS) });
  await suite.db.pool.query("analyze events.event");
});

const facetsOf = (text: string): ReturnType<typeof facetEvents> =>
  facetEvents(suite.db, {
    filter: filterOf(text),
    now: NOW,
    fields: FIELDS,
    candidates: 100,
    sample: 10,
    values: 20,
  });

/** The facet counted directly from the events. */
async function count(text: string, field: FacetField): Promise<readonly object[]> {
  const own: Field = field === "severity" ? { kind: field } : { kind: "string", name: field as "type" };
  const filter = withoutField(filterOf(text), own);
  const parameters = createParameters();
  const matches = filter === undefined ? "true" : compileFilter(filter, { parameters, now: NOW });
  const value = field === "severity" ? SEVERITY_RANGE : field;
  const { rows } = await suite.db.pool.query<{ value: string; count: number }>(
    `select each::text as value, count(*)::int as count from (select ${value} as each from events.event where ${matches}) as found
     where each is not null group by each order by count desc, each`,
    [...parameters.values],
  );
  return rows;
}

async function total(text: string): Promise<number> {
  const parameters = createParameters();
  const matches = compileFilter(filterOf(text)!, { parameters, now: NOW });
  const { rows } = await suite.db.pool.query<{ count: number }>(
    `select count(*)::int as count from events.event where ${matches}`,
    [...parameters.values],
  );
  return rows[0]!.count;
}

describe.each(["nothing", "everything"])("with %s rolled up", (rolledUp) => {
  beforeAll(async () => {
    if (rolledUp === "everything") while ((await rollUp(suite.db))!.lag > 0) continue;
  });

  test.each([
    "time >= now-3d",
    "type = t.1 time >= now-3d",
    "source = /s/1 time >= now-3d time < now-1h",
    "severity >= WARN time >= now-3d",
  ])("the facets and total of %j count all events", async (text) => {
    // Rollups have types or sources, but not their combinations.
    const other = text.includes("type =") ? "source" : text.includes("source =") ? "type" : undefined;
    const facets = await facetsOf(text);
    expect(facets.filter(({ capped }) => capped).map(({ field }) => field)).toEqual(
      FIELDS.filter((field) => field === other),
    );
    const whole = facets.filter(({ capped }) => !capped).map(({ field, values }) => [field, values]);
    const all = FIELDS.filter((field) => field !== other).map(async (field) => [
      field,
      await count(text, field),
    ]);
    expect(whole).toEqual(await Promise.all(all));
    expect(await countEvents(suite.db, { filter: filterOf(text), now: NOW, limit: 100_000 })).toBe(
      await total(text),
    );
    expect(await countEvents(suite.db, { filter: filterOf(text), now: NOW, limit: 11 })).toBe(11);
  });

  test("a reader of one type gets the whole count of that type, and no other in its facet", async () => {
    const query = {
      filter: restrictFilter(filterOf("time >= now-3d"), {
        within: ALL_EVENTS,
        only: filterOf("type = t.1")!,
      }),
      now: NOW,
    };
    const expected = await total("type = t.1");
    expect(await countEvents(suite.db, { ...query, limit: 100_000 })).toBe(expected);
    expect(
      await facetEvents(suite.db, { ...query, fields: ["type"], candidates: 100, sample: 10, values: 20 }),
    ).toEqual([{ field: "type", values: [{ value: "t.1", count: expected }], capped: false }]);
  });

  test.each(["type = t.1", "source = /s/1 severity >= WARN", "severity >= ERROR"])(
    "the total and severities of %j count all events without a time bound",
    async (text) => {
      expect(await countEvents(suite.db, { filter: filterOf(text), now: NOW, limit: 100_000 })).toBe(
        await total(text),
      );
      const severities = (await facetsOf(text)).find(({ field }) => field === "severity")!;
      expect(severities).toEqual({
        field: "severity",
        values: await count(text, "severity"),
        capped: false,
      });
    },
  );
});

test("with untracked sources, the source facet samples the newest events", async () => {
  // What roll-up.ts writes for an hour with too many sources.
  await suite.db.pool.query(
    "insert into events.rollup (kind, hour, value, severity, count) values (2, '2026-11-27T10:00:00Z', '', 1, 7)",
  );
  const facets = await facetsOf("time >= now-3d");
  expect(facets.map(({ field, capped }) => [field, capped])).toEqual([
    ["type", false],
    ["source", true],
    ["severity", false],
  ]);
  expect(facets[1]!.values.reduce((sum, each) => sum + each.count, 0)).toBe(10);
});
