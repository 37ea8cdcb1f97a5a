import { beforeAll, expect, test } from "vitest";

import { filterOf } from "#core/testing/event-sketch.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { SEARCH_SETTINGS } from "#event-store/postgres/search/search.ts";
import { selectStatement } from "#event-store/postgres/search/sql.ts";
import { requiredTerms } from "#event-store/postgres/search/planner/required-terms.ts";
import { blockKinds } from "#event-store/postgres/search/planner/time-blocks.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { plansOf } from "../../../support/postgres/plans.ts";

// Block keys are computed in two places that must agree: by PostgreSQL for each event, and by the planner for a time
// range.

const suite = useDatabase();
const DAYS = ["0001-01-03", "1969-12-31", "1999-12-31", new Date().toISOString().slice(0, 10), "9999-12-20"];
const LENGTHS = blockKinds(undefined).map(({ length }) => length);
/** The first and last microsecond of a few blocks of each length. `millis` is rounded down. */
const MOMENTS = DAYS.flatMap((day) =>
  LENGTHS.flatMap((length) =>
    [0, 1, 2].flatMap((block) => {
      const start = Date.parse(day) + block * length;
      return [
        { millis: start, time: new Date(start).toISOString() },
        { millis: start - 1, time: new Date(start - 1).toISOString().replace("Z", "999Z") },
      ];
    }),
  ),
).toSorted((a, b) => a.millis - b.millis);
const ODD = String.raw`{"ü\, NULL}`;

function offsetsBetween(from: number, before: number): readonly { readonly offset: string }[] {
  return MOMENTS.flatMap(({ millis }, index) =>
    millis >= from && millis < before ? [{ offset: String(index) }] : [],
  );
}

beforeAll(async () => {
  const extensions = new Map([["tenant", "acme"]]);
  const events = MOMENTS.flatMap(({ time }, index) => [
    sketchEvent({ time, extensions, offset: BigInt(index), type: "a.b", source: "/a", subject: ODD }),
    sketchEvent({ time, extensions, offset: BigInt(index), partition: 1 }),
  ]);
  await transaction(suite.db, (tx) => insertEvents(tx, events));
});

test.each(["type = a.b", "source = /a", `subject = ${JSON.stringify(ODD)}`])(
  "for %s, the index returns exactly the events in the blocks, to the microsecond",
  async (text) => {
    await using db = openDatabase(suite.url, {
      settings: { ...SEARCH_SETTINGS, timezone: "Asia/Kathmandu" },
    });
    const filter = filterOf(`${text} ext.tenant = acme`)!;
    const query = { filter, now: 0, order: "time", after: undefined, limit: 500 } as const;
    expect(blockKinds(filter)).toHaveLength(LENGTHS.length + 1);
    for (const blocks of blockKinds(filter))
      for (const from of DAYS.map((day) => Date.parse(day))) {
        const before = from + 2 * blocks.length;
        const windows = [{ from, before, scan: "blocks", blocks, candidates: 0 }] as const;
        const statement = selectStatement(`"offset"`, query, {
          windows,
          lookup: requiredTerms(filter),
          prefilters: [],
        });
        const expected = offsetsBetween(from, before);
        expect((await db.pool.query(statement)).rows).toEqual(expected);
        const indexScans = (await plansOf(db, [statement])).filter(
          (node) => node["Index Name"] !== undefined,
        );
        expect(indexScans.reduce((sum, node) => sum + node["Actual Rows"], 0)).toBe(expected.length);
      }
  },
);

// Searches use a custom plan while a month is locked.
test.each(["force_generic_plan", "force_custom_plan"])(
  "each window within one month looks up its own blocks: %s",
  async (mode) => {
    await using db = openDatabase(suite.url, { settings: { ...SEARCH_SETTINGS, plan_cache_mode: mode } });
    const blocks = blockKinds(undefined).at(-1)!;
    const start = Date.parse(DAYS[3]!);
    const windows = [0, 1, 2].map((index) => {
      const from = start + index * blocks.length;
      return { from, before: from + blocks.length, scan: "blocks", blocks, candidates: 0 } as const;
    });
    for (const filter of [filterOf("type = a.b")!, filterOf("type = a.b acme")!]) {
      const query = { filter, now: 0, order: "time", after: undefined, limit: 500 } as const;
      const { rows } = await db.pool.query(
        selectStatement(`"offset"`, query, { windows, lookup: requiredTerms(filter), prefilters: [] }),
      );
      expect(rows).toEqual(offsetsBetween(start, windows.at(-1)!.before));
    }
  },
);

test.each(["type = a OR type = b", "NOT type = a", "type = a*", "type > a", "ext.type = a"])(
  "no single shard holds all matches of %s",
  (text) => expect(blockKinds(filterOf(text))).toEqual(blockKinds(undefined)),
);
