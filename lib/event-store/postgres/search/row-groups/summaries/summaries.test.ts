import * as fc from "fast-check";
import { expect, test } from "vitest";

import { intervalFor, toHistogram } from "#core/store/summaries.ts";

import { type CachedGroup, GroupCache } from "../../../../row-groups/cache.ts";
import { bytesOf, createColumn, encodeColumn } from "../../../../row-groups/columns.ts";
import { timeRangeOfGroup } from "../../../../row-groups/group.ts";
import { allRows, filterRows } from "../../../../row-groups/row-indexes.ts";
import { HistogramSummary } from "./histogram.ts";
import { Tally } from "./tally.ts";

const DAY = 86_400;

function addGroup(cache: GroupCache, day: number, times: readonly number[]): CachedGroup {
  return cache.addGroup({
    id: crypto.randomUUID(),
    events: times.length,
    day: BigInt(day * DAY) * 1_000_000n,
    first: Math.min(...times),
    last: Math.max(...times),
    isTemporary: false,
  });
}

/** Batches of events, whose times in seconds since 1970 span from seconds to years. */
const batches = fc
  .tuple(fc.constantFrom(-3 * DAY, 0, 1_795_000_000), fc.integer({ min: 3, max: 27 }))
  .chain(([start, bits]) => {
    const event = fc.record({
      second: fc.noBias(fc.integer({ min: start, max: start + 2 ** bits })),
      micros: fc.constantFrom(0, 999_999),
      severity: fc.nat(24),
      isMatch: fc.boolean(),
    });
    return fc.array(fc.array(event, { maxLength: 30 }), { maxLength: 6 });
  });

test("a histogram is exact although it gets only those times that it asks for", async () => {
  const precisions = new Set<string>();
  await fc.assert(
    fc.property(batches, (all) => {
      const cache = new GroupCache();
      const summary = new HistogramSummary();
      for (const [day, events] of all.flatMap((batch) => [
        ...Map.groupBy(batch, ({ second }) => Math.floor(second / DAY)),
      ])) {
        const times = events.map(({ second, micros }) => (second - day * DAY) * 1e6 + micros);
        const group = addGroup(cache, day, times);
        cache.addPart(group, "severity", Buffer.from(events.map(({ severity }) => severity)));
        const wanted = summary.alsoWanted(timeRangeOfGroup(group)).times;
        precisions.add(wanted);
        if (wanted === "exact") cache.addTimes(group, bytesOf(Float64Array.from(times)));
        if (wanted === "minutes") cache.addMinutes(group, bytesOf(Float64Array.from(times)));
        summary.addRows(
          group,
          filterRows(allRows(events.length), (row) => events[row]!.isMatch),
        );
      }
      const matches = all.flat().filter(({ isMatch }) => isMatch);
      const first = Math.min(...matches.map(({ second }) => second));
      const last = Math.max(...matches.map(({ second }) => second));
      const interval = intervalFor(first, last);
      const range = { interval, first: Math.floor(first / interval), last: Math.floor(last / interval) };
      const counts = matches.map(({ second, severity }) => ({
        bucket: Math.floor(second / interval),
        severity: severity || undefined,
        count: 1,
      }));
      expect(summary.toHistogram()).toEqual(matches.length === 0 ? undefined : toHistogram(range, counts));
    }),
    { numRuns: 500 },
  );
  expect(precisions).toEqual(new Set(["none", "minutes", "exact"]));
});

function columnOf(cache: GroupCache, values: readonly string[]) {
  const group = addGroup(
    cache,
    0,
    values.map(() => 0),
  );
  cache.addPart(group, "type", encodeColumn(createColumn(values)!));
  return group.columns.get("type")!;
}

test("a tally keeps its counts if the cache is replaced, and adds single values to them", async () => {
  const tally = new Tally();
  tally.addValue("c");
  tally.addRows(columnOf(new GroupCache(), ["a", "b", "a"]), allRows(3));
  tally.addRows(columnOf(new GroupCache(), ["b", "c", "d"]), allRows(2));
  tally.addValue("b");
  expect(Object.fromEntries(await tally.toCounts(undefined, undefined))).toEqual({ a: 2, b: 3, c: 2 });
});

test("a column's codes take one, two or four bytes, as its dictionary needs", () => {
  const cache = new GroupCache();
  const widths: number[] = [];
  let size = 0;
  for (const newValues of [255, 1, 65_279, 1]) {
    const values = Array.from({ length: newValues }, (_, at) => String(size + at));
    size += newValues;
    const { codes, values: dictionary } = columnOf(cache, values);
    expect(dictionary.get(codes.at(-1)!)).toBe(values.at(-1));
    widths.push(codes.BYTES_PER_ELEMENT);
  }
  expect(widths).toEqual([1, 2, 2, 4]);
});
