import { expect, test } from "vitest";

import { type EventOrder } from "#core/store/search.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { planSearch } from "./plan.ts";
import { type StoreStatistics } from "./statistics.ts";
import { timelineOf } from "./timeline.ts";

const DAY = 86_400_000;
const SAMPLE = { from: 0, before: 10 * DAY, rows: 1_000_000, added: 0, head: undefined, peaks: [] };
/** Ten days of events in ten partitions, each of which gains 10,000 offsets a day. */
const STATISTICS: StoreStatistics = {
  periods: [
    { ...SAMPLE, timeline: timelineOf({ ...SAMPLE, times: [0, 10 * DAY - 2] }), frequencyOf: () => 0.001 },
  ],
  logEnds: new Map(Array.from({ length: 10 }, (_, partition) => [partition, 100_000n])),
  skewed: 0,
  end: 10 * DAY,
};

function usesLogIndex(filter: string, order: EventOrder, limit: number, day?: number): boolean {
  const after =
    day === undefined ? undefined : { occurredAt: BigInt(day * DAY * 1_000), partition: 0, offset: 0n };
  const { lookup } = planSearch({ filter: filterOf(filter), now: 0, order, after, limit }, STATISTICS);
  return lookup !== undefined && "partitions" in lookup;
}

const OLD = "partition = 3 offset >= 1000 offset < 21000";
const RECENT = "partition = 3 offset >= 80000";

test("up to 10,000 offsets are looked up in the log index, wherever they are", () => {
  expect(usesLogIndex("partition = 3 offset >= 90000", "time desc", 51)).toBe(true);
  expect(usesLogIndex("partition = 3 offset >= 89999", "time desc", 51)).toBe(false);
});

test("more offsets are looked up there if a scan would first pass many more other events", () => {
  expect(usesLogIndex(OLD, "time desc", 51)).toBe(true);
  expect(usesLogIndex(RECENT, "time", 51)).toBe(true);
  expect(usesLogIndex(OLD, "time", 51)).toBe(false);
  expect(usesLogIndex(RECENT, "time desc", 51)).toBe(false);
});

test("over 100,000 offsets are never looked up there", () => {
  expect(usesLogIndex("offset < 10000", "time desc", 51)).toBe(true);
  expect(usesLogIndex("offset < 10001", "time desc", 51)).toBe(false);
});

test("a page that begins among the offsets is scanned, unless it reaches their end", () => {
  expect(usesLogIndex(OLD, "time desc", 51, 2)).toBe(false);
  expect(usesLogIndex(RECENT, "time", 51, 9)).toBe(false);
  expect(usesLogIndex(RECENT, "time desc", 51, 8.001)).toBe(true);
});

test("all matches are looked up in the log index, unless the time range has few other events", () => {
  expect(usesLogIndex(RECENT, "time desc", Infinity)).toBe(true);
  expect(usesLogIndex(`${RECENT} time >= "1970-01-10T12:00:00Z"`, "time desc", Infinity)).toBe(false);
});

test("rarer terms are looked up instead of the offsets", () => {
  expect(usesLogIndex(`${OLD} tags:rare`, "time desc", 51)).toBe(false);
});
