import { once } from "node:events";

import fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine, type ExaminedEvent } from "#core/filter/examine.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { type Filter } from "#core/filter/tree.ts";
import {
  type Continuation,
  type Cursor,
  cursorOf,
  type EventOrder,
  type SearchQuery,
} from "#core/store/search.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { insertEvents } from "#postgres/store/write/events.ts";
import { summarizeWithin } from "#postgres/store/search/partial-summary.ts";
import { exportEvents, SEARCH_SETTINGS, searchEvents, searchPage } from "#postgres/store/search/search.ts";
import { type Budget, findSliceEnd, readSlices, type Slice } from "#postgres/store/search/slices.ts";
import { countEvents } from "#postgres/store/search/summaries.ts";

import { filters, storedEvents } from "../filter/filter-cases.ts";
import { NOW } from "../filter/filter-values.ts";
import { openDatabase, sketchEvent, useDatabase } from "../../fixture.ts";

const SEED = 1_234;
const TIED = 300;
const SPREAD = 600;
/** In the current month, which has a table partition and therefore statistics. */
const MONTH_START = new Date().setUTCHours(0, 0, 0, 0) - (new Date().getUTCDate() - 1) * 86_400_000;
/** Not a whole millisecond, which is the planner's precision. */
const TIE = new Date(MONTH_START + 300 * 60_000 + 1).toISOString().replace("Z", "500Z");
const ALL = { filter: undefined, now: NOW, order: "time desc", after: undefined } as const;

const suite = useDatabase();
let db: Database;
/** Oldest first. */
let stored: readonly ExaminedEvent[];

beforeAll(async () => {
  const [varied = []] = fc.sample(storedEvents(150), { numRuns: 1, seed: SEED });
  const plain = Array.from({ length: TIED + SPREAD }, (_, index) =>
    sketchEvent({
      id: `e${index}`,
      time: index < TIED ? TIE : new Date(MONTH_START + (index - TIED) * 60_000).toISOString(),
      extensions: new Map([["tags", index % 3 === 0 ? "red" : "blue"]]),
      partition: index % 4,
      offset: BigInt(1_000 + index),
    }),
  );
  const { written } = await transaction(suite.db, (tx) => insertEvents(tx, [...varied, ...plain]));
  stored = written.toSorted((a, b) => compare(cursorOf(a), cursorOf(b))).map((each) => examine(each));
  await suite.db.pool.query("analyze events.event");
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
});
afterAll(() => db[Symbol.asyncDispose]());

function compare(a: Cursor, b: Cursor): number {
  return Number(a.occurredAt - b.occurredAt) || a.partition - b.partition || Number(a.offset - b.offset);
}

function parse(text: string): Filter {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error(`Invalid filter: ${text}`);
  return parsed.value!;
}

function matching(filter: Filter | undefined, order: EventOrder): readonly StoredEvent[] {
  const matches = createEvaluator(filter);
  const all = stored.filter((each) => matches(each, NOW)).map((each) => each.stored);
  return order === "time" ? all : all.toReversed();
}

const offsetsOf = (events: readonly Pick<StoredEvent, "position">[]): readonly bigint[] =>
  events.map(({ position }) => position.offset);

const orders = fc.constantFrom<EventOrder[]>("time", "time desc");
const someFilters = fc.oneof(
  filters,
  fc.constantFrom('id = "*7"', "tags:red", 'tags:red id = "e1*"', `time = "${TIE}" id = "*0"`).map(parse),
  fc.constant(undefined),
);
/** With 0 ms every call reads one slice. A few milliseconds cancel statements at arbitrary moments. */
const budgets: fc.Arbitrary<Budget> = fc.record({
  ms: fc.constantFrom(0, 0, 2, 10),
  minRows: fc.integer({ min: 70, max: 400 }),
});

/** Follows a search to its end, and checks that every call makes progress. */
async function follow(
  query: SearchQuery & { readonly order: EventOrder; readonly size: number; readonly hint?: number },
  budget: Budget,
): Promise<{ readonly offsets: readonly bigint[]; readonly calls: number }> {
  const offsets: bigint[] = [];
  let previous: Continuation | undefined;
  for (let calls = 1; ; calls++) {
    const { events, next } = await searchPage(db, { after: undefined, ...query, ...previous }, budget);
    offsets.push(...offsetsOf(events));
    expect(events.length).toBeLessThanOrEqual(query.size);
    if (next === undefined) return { offsets, calls };
    expect(next.isPartial || events.length === query.size).toBe(true);
    const direction = query.order === "time" ? 1 : -1;
    expect(previous === undefined || direction * compare(next.after, previous.after) > 0).toBe(true);
    previous = next;
  }
}

test("following partial pages gives exactly the evaluator's matches, in either order", async () => {
  const sizes = fc.integer({ min: 50, max: 300 });
  await fc.assert(
    fc.asyncProperty(someFilters, orders, sizes, budgets, async (filter, order, size, budget) => {
      const { offsets } = await follow({ filter, now: NOW, order, size }, budget);
      expect(offsets).toEqual(offsetsOf(matching(filter, order)));
    }),
    { numRuns: 80, seed: SEED },
  );
}, 120_000);

test("slices of any size, counted or estimated, give the evaluator's matches", async () => {
  const sliceSizes = fc.constantFrom(1, 30, 101, 150, 250, 2 ** 32 - 1);
  await fc.assert(
    fc.asyncProperty(someFilters, orders, sliceSizes, async (filter, order, hint) => {
      const query = { filter, now: NOW, order, size: 500, hint };
      const { offsets } = await follow(query, { ms: 60_000, minRows: 1 });
      expect(offsets).toEqual(offsetsOf(matching(filter, order)));
    }),
    { numRuns: 50, seed: SEED },
  );
}, 120_000);

test.each<EventOrder>(["time", "time desc"])(
  "a large slice ends at an estimated time, unless its events share one time: %s",
  async (order) => {
    const endOf = (text: string) =>
      findSliceEnd(db, { ...ALL, order, filter: parse(text) }, 101, { ms: 0, minRows: 1 }, undefined);
    expect(await endOf(`time > "${new Date(Date.parse(TIE) + 60_000).toISOString()}"`)).toMatchObject({
      partition: -1,
    });
    expect((await endOf(`time = "${TIE}"`))?.partition).toBeGreaterThanOrEqual(0);
  },
);

test.each<EventOrder>(["time", "time desc"])(
  "every call advances among events that share one time: %s",
  async (order) => {
    const filter = parse(`time = "${TIE}" id = "*99"`);
    const { offsets, calls } = await follow({ filter, now: NOW, order, size: 50 }, { ms: 0, minRows: 40 });
    expect(offsets).toEqual(offsetsOf(matching(filter, order)));
    expect(calls).toBe(Math.ceil(TIED / 40));
  },
);

test("an export with a budget has exactly the matches, with payloads", async () => {
  await fc.assert(
    fc.asyncProperty(someFilters, orders, budgets, async (filter, order, budget) => {
      const found: StoredEvent[] = [];
      for await (const { events } of exportEvents(db, { ...ALL, filter, order }, budget))
        found.push(...events);
      expect(offsetsOf(found)).toEqual(offsetsOf(matching(filter, order)));
      expect(found.map(({ event }) => event.data)).toEqual(
        matching(filter, order).map(({ event }) => event.data),
      );
    }),
    { numRuns: 25, seed: SEED },
  );
}, 120_000);

test("a partial summary covers exactly the range that it names, and at least one slice", async () => {
  const count = (query: SearchQuery, signal?: AbortSignal) =>
    countEvents(db, { ...query, limit: 10_000 }, signal);
  let partial = 0;
  await fc.assert(
    fc.asyncProperty(someFilters, orders, budgets, async (filter, order, budget) => {
      const { value, bounds } = await summarizeWithin(db, { filter, now: NOW, order }, budget, count);
      const isCovered = (event: StoredEvent): boolean =>
        occurredAt(event) >= (bounds?.from ?? -Infinity) && occurredAt(event) < (bounds?.before ?? Infinity);
      expect(value).toBe(matching(filter, order).filter(isCovered).length);
      expect(matching(undefined, order).filter(isCovered).length).toBeGreaterThanOrEqual(budget.minRows);
      if (bounds !== undefined) partial += 1;
    }),
    { numRuns: 50, seed: SEED },
  );
  expect(partial).toBeGreaterThan(0);
}, 120_000);

test("a summary gets past events that share the time just outside its filter", async () => {
  const filter = parse(`time < "${TIE}"`);
  const count = (query: SearchQuery) => countEvents(db, { ...query, limit: 10_000 });
  const { value } = await summarizeWithin(db, { ...ALL, filter }, { ms: 0, minRows: 10 }, count);
  expect(value).toBe(10);
});

/** The number of events in the first slice that can be read, if `tooSlow` handles every slice with more than `limit`. */
async function firstSliceSize(
  limit: number,
  budget: Budget,
  tooSlow: (signal: AbortSignal | undefined) => Promise<never>,
): Promise<number | undefined> {
  const readSlice = async (slice: Slice, signal: AbortSignal | undefined) => {
    const { length } = await searchEvents(db, { ...slice, limit: 10_000 });
    return length > limit ? tooSlow(signal) : { isFull: false, length };
  };
  for await (const { found } of readSlices(db, ALL, budget, readSlice, undefined)) return found.length;
  return undefined;
}

test("a statement that outlasts the budget is cancelled, and a small slice is read instead", async () => {
  const untilAborted = async (signal: AbortSignal | undefined): Promise<never> => {
    if (!signal!.aborted) await once(signal!, "abort");
    throw signal!.reason;
  };
  expect(await firstSliceSize(100, { ms: 10, minRows: 100 }, untilAborted)).toBe(100);
});

test("a slice that exceeds the statement timeout shrinks, down to one event", async () => {
  const timeOut = () => Promise.reject(new QueryTimeoutError(undefined));
  const budget = { ms: 60_000, minRows: 100 };
  expect(await firstSliceSize(10, budget, timeOut)).toBe(4);
  expect(await firstSliceSize(1, budget, timeOut)).toBe(1);
  await expect(firstSliceSize(0, budget, timeOut)).rejects.toThrow(QueryTimeoutError);
});
