import * as fc from "fast-check";
import { beforeAll, expect, test, vi } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { type Filter } from "#core/filter/tree.ts";
import { withoutField } from "#core/filter/without-field.ts";
import { cursorOf, type EventOrder } from "#core/store/search.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { facetEvents } from "#event-store/postgres/search/facets.ts";
import { type Database } from "#postgres/db/pool.ts";
import { SEARCH_SETTINGS, searchEvents } from "#event-store/postgres/search/search.ts";
import { selectStatement } from "#event-store/postgres/search/sql.ts";
import { type Window } from "#event-store/postgres/search/planner/windows.ts";
import { prefiltersOf } from "#event-store/postgres/search/planner/prefilter.ts";
import { requiredTerms } from "#event-store/postgres/search/planner/required-terms.ts";
import { blockKinds } from "#event-store/postgres/search/planner/time-blocks.ts";
import { transaction } from "#postgres/db/tx.ts";

import { filters, storedEvents } from "../../../support/event-store/filter-cases.ts";
import { MOMENTS, NOW } from "../../../support/event-store/filter-values.ts";
import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import {
  createOracle,
  FACET_FIELDS,
  facetOf,
  fieldOf,
  offsetsOf,
  type Oracle,
} from "../../../support/event-store/fixture.ts";

const suite = useDatabase();

let matching: Oracle;

beforeAll(async () => {
  const [events = []] = await fc.sample(storedEvents(200), { numRuns: 1 });
  const { written } = await transaction(suite.db, (tx) => insertEvents(tx, events));
  matching = createOracle(written);
  await suite.db.pool.query("analyze events.event");
});

const inOrder = <T>(events: readonly T[], order: EventOrder): readonly T[] =>
  order === "time" ? events : events.toReversed();

const order = fc.constantFrom<EventOrder[]>("time", "time desc");
const optionalFilter = fc.option(filters, { nil: undefined, freq: 10 });

test("a page has the matches after the cursor, in order, with any plan", async () => {
  const millis = MOMENTS.flatMap((text) => [-40_000, 0, 1].map((more) => Date.parse(text) + more));
  const cuts = fc.uniqueArray(fc.constantFrom(...millis), { maxLength: 3 });
  const scans = fc.array(fc.constantFrom("ordered" as const, "bitmap" as const, 0, 1, 2, 3, 4), {
    minLength: 4,
    maxLength: 4,
  });
  const inputs = fc.tuple(optionalFilter, order, fc.integer({ min: 1, max: 60 }), fc.nat(300), cuts, scans);
  await fc.assert(
    fc.property(inputs, async ([filter, by, limit, from, cut, chosenScans]) => {
      const start = matching(undefined, by)[from];
      const pageQuery = { filter, now: NOW, order: by, after: start && cursorOf(start), limit };
      const expected = offsetsOf(matching(filter, by, pageQuery.after).slice(0, limit));
      // Arbitrary windows that no statistics would produce.
      const edges = inOrder([-Infinity, ...cut.toSorted((a, b) => a - b), Infinity], by);
      const lookup = filter && requiredTerms(filter);
      const prefilters = prefiltersOf(filter);
      const windows = edges.slice(1).map((edge, index): Window => {
        const [first, before] = [Math.min(edge, edges[index]!), Math.max(edge, edges[index]!)];
        const isPrefiltered =
          prefilters.length > 0 && Number.isFinite(before - first) && (index + from) % 3 > 0;
        const window = {
          from: first,
          before,
          candidates: (index + limit) % 2 === 0 ? 10 : 1_000_000,
          ...(isPrefiltered && { prefilterLimit: limit % 3 === 0 ? 2 : 1_000 }),
        };
        const chosen = lookup === undefined ? "ordered" : chosenScans[index]!;
        if (typeof chosen === "string") return { ...window, scan: chosen };
        const blocks = blockKinds(filter)[chosen];
        return blocks && before - first < 300 * blocks.length
          ? { ...window, scan: "blocks", blocks }
          : { ...window, scan: "bitmap" };
      });
      const { rows } = await suite.db.pool.query<{ offset: string }>(
        selectStatement(`"offset"`, pageQuery, { windows, lookup, prefilters }),
      );
      expect(rows.map(({ offset }) => BigInt(offset))).toEqual(expected);
    }),
    { numRuns: 350 },
  );
}, 120_000);

test("with too many matches, facets count a sample of the newest", async () => {
  const fields = FACET_FIELDS;
  const candidates = fc.constantFrom(5, 50);
  await fc.assert(
    fc.property(optionalFilter, candidates, async (filter, max) => {
      const sample = Math.ceil(max / 3);
      const query = { filter, now: NOW, fields, candidates: max, sample, values: 20 };
      const facets = await facetEvents(suite.db, query);
      expect(facets.map(({ field }) => field)).toEqual(fields);
      for (const { field, values, capped, sampleSize } of facets) {
        const all = matching(withoutField(filter, fieldOf(field)), "time desc");
        expect(capped).toBe(all.length > max);
        expect(sampleSize).toBe(capped ? sample : undefined);
        expect(values).toEqual(facetOf(all.slice(0, capped ? sample : max), field));
      }
    }),
    { numRuns: 100 },
  );
}, 120_000);

test("a page takes one statement, plus three for statistics on a process's first search", async () => {
  await using db = openDatabase(suite.url, { settings: SEARCH_SETTINGS, readOnly: true });
  // Stops the clock by which the statistics expire.
  using _clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
  const statements: string[] = [];
  const counted = countStatements(db, (text) => statements.push(text));
  const pageQuery = { filter: undefined, now: 0, order: "time desc", after: undefined, limit: 1 } as const;
  const [first] = await searchEvents(counted, pageQuery);
  expect(statements).toHaveLength(4);
  await searchEvents(counted, {
    ...pageQuery,
    after: { ...first!.position, occurredAt: occurredAt(first!) },
  });
  expect(statements).toHaveLength(5);
});

test("a connection caches prepared statements up to a total size, and no long ones", async () => {
  await using db = openDatabase(suite.url, { settings: SEARCH_SETTINGS, poolSize: 1 });
  const lengthsKept = async (): Promise<readonly number[]> => {
    const { rows } = await db.pool.query<{ length: number }>(
      "select length(statement) as length from pg_prepared_statements",
    );
    return rows.map(({ length }) => length);
  };
  const search = (conditions: number, order: EventOrder = "time"): Promise<unknown> => {
    const each: Filter = { kind: "text", text: "word" };
    const filter: Filter = { kind: "or", of: Array.from({ length: conditions }, () => each) };
    return searchEvents(db, { filter, now: 0, order, after: undefined, limit: 1 });
  };
  await search(2);
  const once = await lengthsKept();
  await search(2);
  expect(await lengthsKept()).toEqual(once);
  const max = { together: 0, each: 0 };
  for (let conditions = 3; conditions <= 60; conditions++) {
    await search(conditions);
    await search(conditions, "time desc");
    const lengths = await lengthsKept();
    max.together = Math.max(
      max.together,
      lengths.reduce((sum, length) => sum + length, 0),
    );
    max.each = Math.max(max.each, ...lengths);
  }
  expect(max.together).toBeGreaterThan(15_000);
  expect(max.together).toBeLessThanOrEqual(150_000);
  expect(max.each).toBeLessThanOrEqual(15_000);
});

/** Returns the same database, reporting each statement to `onStatement`. */
function countStatements(db: Database, onStatement: (text: string) => void): Database {
  db.pool.on("acquire", (client) => {
    const query = client.query.bind(client) as (...all: unknown[]) => unknown;
    client.query = ((statement: { text: string }, ...rest: unknown[]) => {
      onStatement(statement.text);
      client.query = query as typeof client.query;
      return query(statement, ...rest);
    }) as typeof client.query;
  });
  return db;
}

test("an aborted read is cancelled in PostgreSQL, and its connection is reusable", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1, readOnly: true, applicationName: "aborted" });
  const blocker = await suite.db.pool.connect();
  await blocker.query("begin");
  await blocker.query("lock table events.event in access exclusive mode");
  const controller = new AbortController();
  const pageQuery = { filter: undefined, now: 0, order: "time", after: undefined, limit: 1 } as const;
  const search = searchEvents(db, pageQuery, controller.signal);
  const waiting = async (): Promise<number> => {
    const { rows } = await suite.db.pool.query<{ count: number }>(
      "select count(*)::int as count from pg_stat_activity where datname = current_database() and application_name = 'aborted' and wait_event_type = 'Lock'",
    );
    return rows[0]!.count;
  };
  await expect.poll(waiting).toBe(1);
  controller.abort(new Error("gone"));
  await expect(search).rejects.toThrow("gone");
  expect(await waiting()).toBe(0);
  await blocker.query("rollback");
  blocker.release();
  expect(await searchEvents(db, pageQuery)).toHaveLength(1);
});

test("while one month is locked, other months are searchable, and a read that needs it reports the lock", async () => {
  // The lock is reported only if the statement reaches it within a tenth of the timeout.
  await using db = openDatabase(suite.url, { settings: SEARCH_SETTINGS, statementTimeoutMs: 5_000 });
  const early = sketchEvent({ offset: 100_000n, time: "1999-01-01T00:00:00Z" });
  const recent = sketchEvent({ offset: 100_001n });
  await transaction(suite.db, (tx) => insertEvents(tx, [early, recent]));
  const find = async (text: string): Promise<readonly string[]> => {
    const { value: filter } = parseFilter(text) as { readonly value: Filter };
    const found = await searchEvents(db, { filter, now: NOW, order: "time", after: undefined, limit: 10 });
    return found.map(({ event }) => event.id);
  };
  const blocker = await suite.db.pool.connect();
  const { rows } = await blocker.query<{ month: string }>(
    "select tableoid::regclass::text as month from events.event where id = $1",
    [recent.event.id],
  );
  await blocker.query("begin");
  await blocker.query(`lock table ${rows[0]!.month} in access exclusive mode`);
  expect(await find(`time < "2000-01-01T00:00:00Z" id = ${early.event.id}`)).toEqual([early.event.id]);
  await expect(find(`id = ${recent.event.id}`)).rejects.toMatchObject({
    name: "QueryTimeoutError",
    isLocked: true,
  });
  await blocker.query("rollback");
  blocker.release();
  expect(await find(`id = ${recent.event.id}`)).toEqual([recent.event.id]);
});
