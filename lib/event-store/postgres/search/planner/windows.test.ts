import * as fc from "fast-check";
import { expect, test } from "vitest";

import { filterOf } from "#core/testing/event-sketch.ts";

import { selectiveTerms } from "./estimates.ts";
import { chooseWindows, MAX_WINDOWS, type Window, type WindowQuery } from "./windows.ts";
import { type PeriodStatistics, type StoreStatistics } from "./statistics.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { blockKinds } from "./time-blocks.ts";
import { type PeriodSample, timelineOf } from "./timeline.ts";

const DAY = 86_400_000;
const MONTH = 30 * DAY;

/** A month of evenly spread events. Term 0 is in half of them, and each further term is ten times rarer. */
function month(
  index: number,
  rows: number,
  overrides: Partial<PeriodSample & PeriodStatistics> = {},
): PeriodStatistics {
  const from = index * MONTH;
  const before = from + MONTH;
  const sample = {
    from,
    before,
    rows,
    added: 0,
    head: undefined,
    times: [from, before - 2],
    peaks: [],
    ...overrides,
  };
  return { frequencyOf: (term) => 0.5 / 10 ** term, ...sample, timeline: timelineOf(sample) };
}

const storeOf = (...periods: PeriodStatistics[]): StoreStatistics => ({
  periods,
  skewed: 0,
  logEnds: new Map(),
  end: (periods.at(-1)?.timeline.at(-1)?.time ?? Infinity) + 1,
});
const MILLION = storeOf(...[0, 1, 2].map((index) => month(index, 1_000_000)));
const terms = (...all: number[]): RequiredTerms => ({ kind: "terms", all });
const query = (required: RequiredTerms, overrides: Partial<WindowQuery> = {}): WindowQuery => ({
  required,
  lookup: required,
  pageIndexTerms: undefined,
  kinds: blockKinds(undefined),
  depth: "attributes",
  isNewestFirst: true,
  from: -Infinity,
  before: Infinity,
  limit: 51,
  ...overrides,
});
/** The windows that are expected to have events. */
const choose = (request: WindowQuery, statistics = MILLION): readonly Window[] =>
  chooseWindows(request, statistics).filter(({ candidates }) => candidates > 0);
/** The sequence of scans, with consecutive duplicates removed. */
const scansOf = (windows: readonly Window[]): string =>
  windows.flatMap(({ scan }, index) => (scan === windows[index - 1]?.scan ? [] : scan)).join(" ");

test("a rare term gets one bitmap scan over all periods", () => {
  expect(chooseWindows(query(terms(6)), MILLION)).toMatchObject([
    { from: -Infinity, before: Infinity, scan: "bitmap" },
  ]);
});

test("a frequent term gets an ordered scan", () => {
  expect(scansOf(choose(query(terms(0))))).toBe("ordered");
});

test("an ordered scan is limited if bitmap scans of the rest cost less than scanning it all in vain", () => {
  const windows = choose(query(terms(1)));
  expect(scansOf(windows)).toBe("ordered blocks bitmap");
  expect(windows[0]!.from).toBeGreaterThan(3 * MONTH - 2 * DAY);
});

test("a moderately frequent term is looked up in a short range, then in longer ones, then month by month", () => {
  const windows = choose(query(terms(2)));
  expect(scansOf(windows)).toBe("blocks bitmap");
  expect(windows[0]!.candidates).toBeGreaterThan(51);
  expect(windows[0]!.candidates).toBeLessThan(4 * 51);
  expect(windows.slice(-2)).toMatchObject([
    { from: MONTH, before: 2 * MONTH },
    { from: -Infinity, before: MONTH },
  ]);
});

test("a range of days is not read in full if its newest events fill the page", () => {
  // One event in 500 of 5.5 million.
  const large = storeOf(month(0, 5_500_000, { frequencyOf: () => 0.002 }));
  const windows = choose(query(terms(0), { from: 20 * DAY, before: 25 * DAY }), large);
  expect(scansOf(windows)).toBe("blocks");
  expect(windows[0]!.from).toBeGreaterThan(24 * DAY);
});

test("day blocks are looked up by shard if the filter names a type, source or subject", () => {
  const kinds = blockKinds(filterOf("source = /a"));
  expect(choose(query(terms(3), { kinds }))[0]).toMatchObject({ blocks: { shard: { value: "/a" } } });
});

test("terms that look independent are looked up in a short range first, in case they are correlated", () => {
  const store = storeOf(month(0, 3_000_000, { frequencyOf: () => 0.01 }));
  expect(choose(query(terms(1, 2)), store)[0]!.from).toBeGreaterThanOrEqual(MONTH - 2 * DAY);
});

test("a burst is read from its last seconds, even before PostgreSQL has analyzed it", () => {
  // Two million events in 15 minutes, after two million earlier in the month and two quiet days.
  const head = { time: 20 * DAY + 899_000, pace: 0.45 };
  const burst = month(0, 4_000_000, {
    times: [0, 18 * DAY],
    added: 2_000_000,
    head,
    frequencyOf: () => 0.002,
  });
  const [first] = choose(query(terms(0)), storeOf(burst));
  expect(first).toMatchObject({ scan: "blocks", from: 20 * DAY + 870_000 });
});

test("a burst is not reread together with the quiet days before it", () => {
  const head = { time: 20 * DAY + 120_000, pace: 0.25 };
  const burst = month(0, 2_480_000, { times: [0, 20 * DAY], added: 480_000, head, frequencyOf: () => 0.05 });
  const windows = choose(query(terms(0), { from: 19 * DAY, depth: "payload" }), storeOf(burst));
  expect(windows.at(-1)).toMatchObject({ from: 19 * DAY, before: 20 * DAY });
});

test("a term that is no longer sent does not cause its whole last month to be read", () => {
  const gone = { frequencyOf: () => 1e-6 };
  const store = storeOf(month(0, 3_000_000), ...[1, 2, 3, 4].map((index) => month(index, 3_000_000, gone)));
  const there = choose(query(terms(1)), store).find(({ from }) => from < MONTH);
  expect(there!.candidates).toBeLessThan(10_000);
});

test("a newly appearing term does not cause an ordered scan through the earlier periods", () => {
  const store = storeOf(month(0, 200_000, { frequencyOf: () => 1e-6 }), month(1, 5_000));
  const [first] = choose(query(terms(0), { pageIndexTerms: terms(0), isNewestFirst: false }), store);
  expect(first!.scan).not.toBe("ordered");
});

test("a range after all known events gets a bitmap scan only if the term is rare", () => {
  const store = storeOf(month(0, 1_000_000, { times: [0, 10 * DAY] }));
  expect(scansOf(chooseWindows(query(terms(6), { from: 11 * DAY }), store))).toBe("bitmap");
  expect(scansOf(chooseWindows(query(terms(1), { from: 11 * DAY }), store))).toBe("ordered");
  const onward = query(terms(2), { from: 9.9 * DAY, isNewestFirst: false });
  expect(scansOf(chooseWindows(onward, store))).toBe("blocks ordered");
});

test("without statistics, the plan is a bitmap scan", () => {
  expect(scansOf(chooseWindows(query(terms(0)), storeOf()))).toBe("bitmap");
});

test("the windows cover the whole range exactly once and in order, whatever the statistics", async () => {
  const moment = (none: number) => fc.option(fc.integer({ min: -MONTH, max: 5 * MONTH }), { nil: none });
  const required = fc.constantFrom<RequiredTerms>(
    ...[0, 1, 2, 3, 4, 9].map((term) => ({ kind: "terms" as const, all: [term] })),
    {
      kind: "and",
      of: [
        { kind: "terms", all: [0, 1] },
        {
          kind: "or",
          of: [
            { kind: "terms", all: [2] },
            { kind: "terms", all: [3] },
          ],
        },
      ],
    },
  );
  const request = fc.record({
    required,
    depth: fc.constantFrom("attributes", "terms", "payload"),
    kinds: fc.constantFrom("word", "source = /a", "subject = a").map((text) => blockKinds(filterOf(text))),
    isNewestFirst: fc.boolean(),
    from: moment(-Infinity),
    before: moment(Infinity),
    limit: fc.constantFrom(1, 51, 501, 10_001, 50_001, Infinity),
  });
  const periods = fc
    .array(
      fc.record({
        rows: fc.constantFrom(1, 10, 10_000, 3_000_000),
        added: fc.constantFrom(0, 10, 5_000, 500_000),
        peak: fc.constantFrom(0, 0, 0.5),
        isKnown: fc.boolean(),
        pace: fc.constantFrom(0, 0.1, 1_000),
        rarity: fc.constantFrom(1, 1, 1e4),
      }),
      { maxLength: 8 },
    )
    .map((samples) =>
      samples.map(({ rows, added, peak, isKnown, pace, rarity }, index) =>
        month(index, rows + added, {
          added,
          peaks: peak === 0 ? [] : [{ time: index * MONTH + DAY / 3, share: peak }],
          frequencyOf: (term) => 0.5 / 10 ** term / rarity,
          ...(!isKnown && { times: [], head: { time: index * MONTH + DAY, pace } }),
        }),
      ),
    );
  await fc.assert(
    fc.property(request, periods, (each, statistics) => {
      const windows = chooseWindows(query(each.required, each), storeOf(...statistics));
      const oldestFirst = each.isNewestFirst ? windows.toReversed() : windows;
      expect(oldestFirst[0]!.from).toBe(each.from);
      expect(oldestFirst.at(-1)!.before).toBe(each.before);
      for (const [index, { from }] of oldestFirst.entries())
        expect(index === 0 || from === oldestFirst[index - 1]!.before).toBe(true);
      expect(each.from >= each.before || windows.every(({ from, before }) => from < before)).toBe(true);
      expect(windows.length).toBeLessThanOrEqual(MAX_WINDOWS);
    }),
    { numRuns: 2_000 },
  );
});

test("a frequent term is not looked up together with a rare one", () => {
  const either = (...of: RequiredTerms[]): RequiredTerms => ({ kind: "or", of });
  expect(selectiveTerms(terms(0, 4), MILLION)).toEqual(terms(4));
  expect(selectiveTerms(terms(0, 1, 2), MILLION)).toEqual(terms(2, 1));
  expect(selectiveTerms({ kind: "and", of: [terms(0), either(terms(4), terms(5))] }, MILLION)).toEqual(
    either(terms(4), terms(5)),
  );
  expect(selectiveTerms(either(terms(0, 4), terms(1)), MILLION)).toEqual(either(terms(4), terms(1)));
  expect(selectiveTerms(terms(0, 4), storeOf())).toEqual(terms(0, 4));
});
