import { once } from "node:events";

import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type EventOrder, type SearchQuery } from "#core/store/search.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { summarizeSlices } from "#event-store/postgres/search/partial-summary.ts";
import { exportEvents, SEARCH_SETTINGS, searchEvents } from "#event-store/postgres/search/search.ts";
import { findSliceEnd, readSlices, type Slice } from "#event-store/postgres/search/slices.ts";
import { countEvents } from "#event-store/postgres/search/summaries.ts";
import { type Budget } from "#runtime/budget.ts";

import { NOW } from "../../../support/event-store/filter-values.ts";
import { openDatabase, useDatabase } from "../../../support/postgres/fixture.ts";
import { createOracle, offsetsOf, type Oracle } from "../../../support/event-store/fixture.ts";
import { haystack, haystackFilters, TIE } from "../../haystack.ts";

const ALL = { filter: undefined, now: NOW, order: "time desc", after: undefined } as const;

const suite = useDatabase();
let db: Database;
let matching: Oracle;

beforeAll(async () => {
  const events = await haystack();
  const { written } = await transaction(suite.db, (tx) => insertEvents(tx, events));
  matching = createOracle(written);
  await suite.db.pool.query("analyze events.event");
  db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
});
afterAll(() => db[Symbol.asyncDispose]());

const orders = fc.constantFrom<EventOrder[]>("time", "time desc");

test("slices of any size, counted or estimated, give the evaluator's matches", async () => {
  const sliceSizes = fc.constantFrom(1, 30, 101, 150, 250, 2 ** 32 - 1);
  await fc.assert(
    fc.property(haystackFilters, orders, sliceSizes, async (filter, order, hint) => {
      const batches = await Array.fromAsync(
        exportEvents(db, { ...ALL, filter, order, hint }, { ms: 60_000, minRows: 1 }),
      );
      expect(offsetsOf(batches.flatMap(({ events }) => events))).toEqual(offsetsOf(matching(filter, order)));
    }),
    { numRuns: 50 },
  );
}, 120_000);

test.each<EventOrder>(["time", "time desc"])(
  "a large slice ends at an estimated time, unless its events share one time: %s",
  async (order) => {
    const endOf = (text: string) =>
      findSliceEnd(db, { ...ALL, order, filter: filterOf(text) }, 101, { ms: 0, minRows: 1 }, undefined);
    expect(await endOf(`time > "${new Date(Date.parse(TIE) + 60_000).toISOString()}"`)).toMatchObject({
      partition: -1,
    });
    expect((await endOf(`time = "${TIE}"`))?.partition).toBeGreaterThanOrEqual(0);
  },
);

test("a summary gets past events that share the time just outside its filter", async () => {
  const filter = filterOf(`time < "${TIE}"`);
  const count = (query: SearchQuery) => countEvents(db, { ...query, limit: 10_000 });
  const { value } = await summarizeSlices(db, { ...ALL, filter }, { ms: 0, minRows: 10 }, count);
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
