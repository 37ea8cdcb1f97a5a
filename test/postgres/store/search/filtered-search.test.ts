import fc from "fast-check";
import { beforeAll, expect, test, vi } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator, textOf } from "#core/filter/evaluate.ts";
import { examine, type ExaminedEvent } from "#core/filter/examine.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { type Field, type Filter } from "#core/filter/tree.ts";
import { withoutField } from "#core/filter/without-field.ts";
import { type FacetField, type Cursor, type EventOrder, MAX_BUCKETS } from "#core/store/search.ts";
import { insertEvents } from "#postgres/store/write/events.ts";
import { facetEvents } from "#postgres/store/search/facets.ts";
import { type Database } from "#postgres/db/pool.ts";
import { exportEvents, SEARCH_SETTINGS, searchEvents } from "#postgres/store/search/search.ts";
import { selectStatement } from "#postgres/store/search/sql.ts";
import { type Window } from "#postgres/store/search/planner/windows.ts";
import { prefiltersOf } from "#postgres/store/search/planner/prefilter.ts";
import { countEvents, histogramEvents } from "#postgres/store/search/summaries.ts";
import { requiredTerms } from "#postgres/store/search/planner/required-terms.ts";
import { blockKinds } from "#postgres/store/search/planner/time-blocks.ts";
import { transaction } from "#postgres/db/tx.ts";

import { filters, storedEvents } from "../filter/filter-cases.ts";
import { MOMENTS, NOW } from "../filter/filter-values.ts";
import { openDatabase, sketchEvent, useDatabase } from "../../fixture.ts";

const suite = useDatabase();

let examined: readonly ExaminedEvent[];

beforeAll(async () => {
  const [events = []] = fc.sample(storedEvents(200), 1);
  const { written } = await transaction(suite.db, (tx) => insertEvents(tx, events));
  examined = written.map((each) => examine(each)).toSorted((a, b) => compare(a.stored, b.stored));
  await suite.db.pool.query("analyze events.event");
});

function compare(a: StoredEvent, b: StoredEvent): number {
  const [time, offset] = [occurredAt(a) - occurredAt(b), a.position.offset - b.position.offset];
  return Number(time || BigInt(a.position.partition - b.position.partition) || offset);
}

/** The matching events, oldest first. */
function matching(filter: Filter | undefined): readonly StoredEvent[] {
  const matches = createEvaluator(filter);
  return examined.filter((each) => matches(each, NOW)).map(({ stored }) => stored);
}

const offsetsOf = (events: readonly Pick<StoredEvent, "position">[]): readonly bigint[] =>
  events.map(({ position }) => position.offset);
const inOrder = <T>(events: readonly T[], order: EventOrder): readonly T[] =>
  order === "time" ? events : events.toReversed();
const cursorOf = (event: StoredEvent): Cursor => ({ ...event.position, occurredAt: occurredAt(event) });

const rangeOf = (severity: number): number => Math.floor((severity - 1) / 4) * 4 + 1;
const fieldOf = (
  field: FacetField,
): Extract<Field, { kind: "string" | "extension" | "severity" | "tags" }> => {
  if (field === "severity" || field === "tags") return { kind: field };
  if (field === "type" || field === "source" || field === "subject") return { kind: "string", name: field };
  return { kind: "extension", name: field.slice(4) };
};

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
    fc.asyncProperty(inputs, async ([filter, by, limit, from, cut, chosenScans]) => {
      const start = inOrder(examined, by)[from]?.stored;
      const all = inOrder(matching(filter), by);
      const expected = offsetsOf(
        (start === undefined
          ? all
          : all.filter((each) => (by === "time" ? compare(each, start) : compare(start, each)) > 0)
        ).slice(0, limit),
      );
      const pageQuery = { filter, now: NOW, order: by, after: start && cursorOf(start), limit };
      expect(offsetsOf(await searchEvents(suite.db, pageQuery))).toEqual(expected);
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
    { numRuns: 700 },
  );
}, 120_000);

test("an export has all matches after the cursor, with payloads", async () => {
  await fc.assert(
    fc.asyncProperty(optionalFilter, order, fc.nat(300), async (filter, by, from) => {
      const start = inOrder(examined, by)[from]?.stored;
      const all = inOrder(matching(filter), by);
      const expected = all.filter(
        (each) => start === undefined || (by === "time" ? compare(each, start) : compare(start, each)) > 0,
      );
      const found: StoredEvent[] = [];
      const pageQuery = { filter, now: NOW, order: by, after: start && cursorOf(start) };
      for await (const { events } of exportEvents(suite.db, pageQuery)) found.push(...events);
      expect(found).toEqual(expected);
    }),
    { numRuns: 100 },
  );
}, 120_000);

test("a count stops at its limit", async () => {
  await fc.assert(
    fc.asyncProperty(optionalFilter, fc.integer({ min: 1, max: 250 }), async (filter, limit) => {
      const count = await countEvents(suite.db, { filter, now: NOW, limit });
      expect(count).toBe(Math.min(limit, matching(filter).length));
    }),
    { numRuns: 300 },
  );
}, 120_000);

test("facets count the newest matches, ignoring the conditions on their own field", async () => {
  const fields = ["type", "source", "subject", "severity", "tags", "ext.tenant", "ext.n"] as const;
  const candidates = fc.constantFrom(5, 50, 1_000);
  await fc.assert(
    fc.asyncProperty(optionalFilter, candidates, async (filter, max) => {
      const sample = Math.ceil(max / 3);
      const query = { filter, now: NOW, fields, candidates: max, sample, values: 20 };
      const facets = await facetEvents(suite.db, query);
      expect(facets.map(({ field }) => field)).toEqual(fields);
      for (const { field, values, capped } of facets) {
        const chosen = fieldOf(field);
        const all = matching(withoutField(filter, chosen)).toReversed();
        expect(capped).toBe(all.length > max);
        const counts = new Map<string, number>();
        for (const event of all.slice(0, capped ? sample : max).map((each) => examine(each))) {
          const severity = event.severity();
          const each =
            chosen.kind === "severity"
              ? [severity === undefined ? undefined : String(rangeOf(severity))]
              : chosen.kind === "tags"
                ? new Set(event.tags())
                : [textOf(event, chosen)];
          for (const value of each) if (value !== undefined) counts.set(value, (counts.get(value) ?? 0) + 1);
        }
        const ranked = [...counts].toSorted(
          ([a, x], [b, y]) =>
            y - x ||
            (field === "severity" ? Number(a) - Number(b) : Buffer.compare(Buffer.from(a), Buffer.from(b))),
        );
        expect(values).toEqual(ranked.slice(0, 20).map(([value, count]) => ({ value, count })));
      }
    }),
    { numRuns: 150 },
  );
}, 120_000);

test("a histogram counts all matches in contiguous buckets of the shortest interval that fits", async () => {
  await fc.assert(
    fc.asyncProperty(optionalFilter, async (filter) => {
      const all = matching(filter);
      const histogram = await histogramEvents(suite.db, { filter, now: NOW });
      expect(histogram === undefined).toBe(all.length === 0);
      if (histogram === undefined) return;
      const { interval, buckets } = histogram;
      const startOf = (event: StoredEvent): number =>
        Math.floor(Number(occurredAt(event) / 1_000_000n) / interval);
      const [first, last] = [startOf(all[0]!), startOf(all.at(-1)!)];
      expect(buckets.length).toBe(last - first + 1);
      expect(buckets.length).toBeLessThanOrEqual(MAX_BUCKETS);
      for (const [index, bucket] of buckets.entries()) {
        expect(bucket.start).toBe(BigInt((first + index) * interval) * 1_000_000n);
        const inside = all.filter((event) => startOf(event) === first + index);
        expect(bucket.count).toBe(inside.length);
        const counts = Map.groupBy(inside, (event) => {
          const severity = examine(event).severity();
          return severity === undefined ? undefined : rangeOf(severity);
        });
        expect(bucket.bySeverity).toEqual(
          new Map([...counts].map(([range, events]) => [range, events.length])),
        );
      }
    }),
    { numRuns: 200 },
  );
}, 120_000);

test.each([
  [0, 1],
  [119, 1],
  [120, 5],
  [599, 5],
  [600, 15],
  [3_600, 60],
  [86_399, 900],
  [86_400, 900],
  [119 * 900, 900],
  [120 * 900, 1_800],
  [119 * 86_400, 86_400],
  [120 * 86_400, 604_800],
])("events %i s apart are counted in intervals of %i s", async (seconds, interval) => {
  await suite.db.pool.query("truncate events.event");
  const start = Date.parse("2026-01-01T00:00:00Z");
  const events = [start, start + seconds * 1_000].map((time, index) =>
    sketchEvent({ offset: BigInt(index), time: new Date(time).toISOString() }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  expect((await histogramEvents(suite.db, { filter: undefined, now: 0 }))?.interval).toBe(interval);
});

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
  const holder = await suite.db.pool.connect();
  await holder.query("begin");
  await holder.query("lock table events.event in access exclusive mode");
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
  await holder.query("rollback");
  holder.release();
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
  const holder = await suite.db.pool.connect();
  const { rows } = await holder.query<{ month: string }>(
    "select tableoid::regclass::text as month from events.event where id = $1",
    [recent.event.id],
  );
  await holder.query("begin");
  await holder.query(`lock table ${rows[0]!.month} in access exclusive mode`);
  expect(await find(`time < "2000-01-01T00:00:00Z" id = ${early.event.id}`)).toEqual([early.event.id]);
  await expect(find(`id = ${recent.event.id}`)).rejects.toMatchObject({
    name: "QueryTimeoutError",
    isLocked: true,
  });
  await holder.query("rollback");
  holder.release();
  expect(await find(`id = ${recent.event.id}`)).toEqual([recent.event.id]);
});
