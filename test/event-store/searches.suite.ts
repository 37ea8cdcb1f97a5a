import * as fc from "fast-check";
import { beforeAll, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { MAX_LIST_VALUES } from "#core/filter/limits.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { withoutField } from "#core/filter/without-field.ts";
import { cursorOf, type EventOrder, MAX_BUCKETS } from "#core/store/search.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

import { sketchEvent } from "../support/postgres/fixture.ts";
import { filters, lists, storedEvents } from "../support/event-store/filter-cases.ts";
import { NOW } from "../support/event-store/filter-values.ts";
import {
  createOracle,
  FACET_FIELDS,
  facetOf,
  fieldOf,
  offsetsOf,
  type Oracle,
  severityRangeOf,
  runs,
  type StoreUnderTest,
  write,
} from "../support/event-store/fixture.ts";

const EVENTS = 300;
const ALL = { visibility: ALL_EVENTS, filter: undefined, now: NOW, order: "time", after: undefined } as const;

const orders = fc.constantFrom<EventOrder[]>("time", "time desc");
const optionalFilter = fc.option(filters, { nil: undefined, freq: 10 });

/** Tests `EventSearch` against core's evaluator. */
export function testSearches(subject: StoreUnderTest): void {
  let matching: Oracle;
  beforeAll(async () => {
    await subject.clear();
    const [events = []] = await fc.sample(storedEvents(EVENTS), { numRuns: 1 });
    const written: StoredEvent[] = [];
    // Two writes, so that some repeated keys are found within a batch and some among stored events.
    for (const half of [events.slice(0, EVENTS / 2), events.slice(EVENTS / 2)])
      written.push(...(await write(subject, half)).written);
    matching = createOracle(written);
    await subject.optimize();
  });

  test("a filter selects exactly the events that core's evaluator matches, in order", async () => {
    const numRuns = runs(subject, 2_000);
    let [some, all] = [0, 0];
    const stored = matching(undefined).length;
    await fc.assert(
      fc.property(filters, async (filter) => {
        const expected = offsetsOf(matching(filter));
        const { events } = await subject.store.page({ ...ALL, filter, size: EVENTS });
        expect(offsetsOf(events)).toEqual(expected);
        if (expected.length > 0) some += 1;
        if (expected.length === stored) all += 1;
      }),
      { numRuns },
    );
    // The test would prove little if nearly all filters matched nothing, or everything.
    expect(some).toBeGreaterThan(numRuns / 2);
    expect(all).toBeLessThan(numRuns / 4);
  }, 300_000);

  const found = async (filter: Filter | undefined): Promise<readonly bigint[]> =>
    offsetsOf((await subject.store.page({ ...ALL, filter, size: EVENTS })).events);

  test("a list selects the events that any of its values selects alone", async () => {
    await fc.assert(
      fc.property(lists, async (list) => {
        const any = new Set(conditionsOf(list).flatMap((each) => matching(each)));
        const expected = offsetsOf(matching(undefined).filter((each) => any.has(each)));
        expect(offsetsOf(matching(list))).toEqual(expected);
        expect(await found(list)).toEqual(expected);
      }),
      { numRuns: runs(subject, 600) },
    );
  }, 120_000);

  test.each(["type", "ext.n", "data.b[*]", "number(data.b[*])"])(
    "the longest list works on %s",
    async (field) => {
      const values = Array.from({ length: MAX_LIST_VALUES }, (_, at) => at).join();
      const filter = filterOf(`${field} IN (${values})`);
      expect(matching(filter)).not.toEqual([]);
      expect(await found(filter)).toEqual(offsetsOf(matching(filter)));
    },
  );

  test("a page has the first matches after the cursor, and an export has all of them with payloads", async () => {
    const sizes = fc.integer({ min: 1, max: 60 });
    await fc.assert(
      fc.property(optionalFilter, orders, fc.nat(2 * EVENTS), sizes, async (filter, order, from, size) => {
        const start = matching(undefined)[from];
        const query = { ...ALL, filter, order, after: start && cursorOf(start) };
        const expected = matching(filter, order, query.after);
        const { events, next } = await subject.store.page({ ...query, size });
        expect(offsetsOf(events)).toEqual(offsetsOf(expected.slice(0, size)));
        expect(next !== undefined).toBe(expected.length > size);
        const batches = await Array.fromAsync(subject.store.export(query));
        expect(batches.flatMap((batch) => batch.events)).toEqual(expected);
      }),
      { numRuns: runs(subject, 100) },
    );
  }, 120_000);

  test("a count stops at its limit", async () => {
    await fc.assert(
      fc.property(optionalFilter, fc.integer({ min: 1, max: EVENTS + 50 }), async (filter, limit) => {
        const { value } = await subject.store.count({ ...ALL, filter, limit });
        expect(value).toBe(Math.min(limit, matching(filter).length));
      }),
      { numRuns: runs(subject, 300) },
    );
  }, 120_000);

  test("facets count the matches, ignoring the conditions on their own field", async () => {
    await fc.assert(
      fc.property(optionalFilter, async (filter) => {
        const { value } = await subject.store.facets({ ...ALL, filter, fields: FACET_FIELDS, values: 20 });
        expect(value).toEqual(
          FACET_FIELDS.map((field) => ({
            field,
            values: facetOf(matching(withoutField(filter, fieldOf(field))), field),
            capped: false,
          })),
        );
      }),
      { numRuns: runs(subject, 50) },
    );
  }, 120_000);

  test("a histogram counts all matches in contiguous buckets of the shortest interval that fits", async () => {
    await fc.assert(
      fc.property(optionalFilter, async (filter) => {
        const all = matching(filter);
        const { value: histogram } = await subject.store.histogram({ ...ALL, filter });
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
          const counts = Map.groupBy(inside, (event) => severityRangeOf(examine(event)));
          expect(bucket.bySeverity).toEqual(
            new Map([...counts].map(([range, events]) => [range, events.length])),
          );
        }
      }),
      { numRuns: runs(subject, 200) },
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
    await subject.clear();
    const start = Date.parse("2026-01-01T00:00:00Z");
    const events = [start, start + seconds * 1_000].map((time, index) =>
      sketchEvent({ offset: BigInt(index), time: new Date(time).toISOString() }),
    );
    await write(subject, events);
    expect((await subject.store.histogram(ALL)).value?.interval).toBe(interval);
  });

  test.each([
    ["data.a", '{"a":7}'],
    ["data.a", '{ "a"\r\n\t: \n70E-1\r\n\t }'],
    ["data.a", '{"a":5.00000000000000000000000000001}'],
    ["data.a", '{"x":"a","y":["a"],"z":{"a":"1:2,}"},"a":1,"a":7}'],
    ["data.a", String.raw`{"\u0061":7}`],
    ["data.a.a", '{"a":{"a":7}}'],
    ["data.a[*].b", '{"a":[{"b":1},{"b":null},{"b":7}]}'],
    ["data.a[1]", '{"a":[1,7]}'],
    ['data.""', '{"x":"","":7}'],
    ['data.","', '{"x":"y",",":7}'],
    ['data.", "', '{"x":"y", ", ":7}'],
    ['data.x.":{"', '{"x":{":{":7}}'],
    [String.raw`data."\""`, String.raw`{"\"":7}`],
  ])("the number at %s is compared in any notation: %j", async (path, payload) => {
    await subject.clear();
    await write(subject, [
      sketchEvent({ offset: 0n, datacontenttype: "application/json", data: Buffer.from(payload) }),
    ]);
    const count = async (comparison: string): Promise<number> =>
      (await subject.store.count({ ...ALL, filter: filterOf(`${path} ${comparison}`), limit: 1 })).value;
    expect([await count("> 5"), await count("<= 0")]).toEqual([1, 0]);
  });

  test("number() compares numbers and numeric strings exactly, and ignores every other value", async () => {
    const largest = ["9223372036854775807", '"9223372036854775807"'];
    const nextLargest = ["9223372036854775806", '"9223372036854775806"'];
    const huge = ["1e400", '"1e999"', `"${"9".repeat(100)}"`];
    const five = ["5", '"5.0"', '"50E-1"', String.raw`"\u0035"`];
    const negative = ['"-9223372036854775808"'];
    const texts = ["", " 5", "5\n", "+5", "05", "5.", "0x5", "1_0", "٥", "NaN", "1e1000", "9".repeat(101)];
    const others = [...texts, true, null, ["5"], { a: 5 }].map((each) => JSON.stringify(each));
    const values = [...largest, ...nextLargest, ...huge, ...five, ...negative, ...others];
    const events = values.map((value, index) =>
      sketchEvent({
        offset: BigInt(index),
        datacontenttype: "application/json",
        data: Buffer.from(`{"a":${value},"b":[null,{"c":${value}}]}`),
      }),
    );
    await subject.clear();
    await write(subject, events);
    const cases = {
      "= 9223372036854775807": largest,
      "> 9223372036854775806": [...largest, ...huge],
      ">= 0": [...largest, ...nextLargest, ...huge, ...five],
      "<= 5": [...five, ...negative],
      "< -9223372036854775807": negative,
      "!= 5": values.filter((each) => !five.includes(each)),
    };
    for (const path of ["data.a", "data.b[*].c", "data.b[1].c"])
      for (const [comparison, expected] of Object.entries(cases)) {
        const filter = filterOf(`number(${path}) ${comparison}`);
        const page = await subject.store.page({ ...ALL, filter, size: EVENTS });
        for (const found of [page.events, createOracle(events)(filter)])
          expect(offsetsOf(found).map((offset) => values[Number(offset)])).toEqual(expected);
        expect((await subject.store.count({ ...ALL, filter, limit: EVENTS })).value).toBe(expected.length);
      }
  });
}
