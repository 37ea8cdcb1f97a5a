import { expect, test } from "vitest";

import { type Stats, type StatsQuery } from "#sdk/index.ts";
import { createValueFormat, describeAbsentFields } from "./stats.ts";

const SUM = { sum: "data.amount" };

/** A result of two events, without groups. */
function statsOf(totals: Partial<Stats>): Stats {
  const counts = { count: 2, missing: 0, notNumbers: 0, erased: 0 };
  return { sum: "0", groups: [], groupCount: 0, ...counts, ...totals } as Stats;
}

test.each<[StatsQuery, Partial<Stats>, string]>([
  [SUM, { erased: 2 }, "–"],
  [{ sum: "data.lines[*].cents" }, { erased: 2 }, "–"],
  [SUM, { erased: 1, missing: 1 }, "–"],
  [SUM, { notNumbers: 2 }, "–"],
  [SUM, { erased: 1 }, "0"],
  [SUM, { count: 0 }, "0"],
  // These events may lack only another field, or the field in only some elements.
  [{ ...SUM, distinct: "data.user" }, { missing: 2 }, "0"],
  [{ sum: "data.lines[*].cents" }, { missing: 2 }, "0"],
])("the sum of %j with %j is shown as %s", (query, totals, shown) => {
  const stats = statsOf(totals);
  expect(createValueFormat("sum", [stats], query)(stats)).toBe(shown);
});

test.each<[StatsQuery, Partial<Stats>, string[]]>([
  [SUM, { missing: 2 }, ["data.amount"]],
  [{ ...SUM, avg: "data.amount" }, { missing: 1, erased: 1 }, ["data.amount"]],
  [{ ...SUM, max: "data.mx" }, { missing: 2 }, ["data.mx"]],
  [{ ...SUM, max: "data.ms" }, { missing: 2, max: "3" }, ["data.amount"]],
  [{ percentileOf: "data.mx", distinct: "data.usr" }, { missing: 2, distinct: 0 }, ["data.mx", "data.usr"]],
  [{ percentileOf: "data.ms", distinct: "data.usr" }, { missing: 2, distinct: 0, p50: "1" }, ["data.usr"]],
  [SUM, { missing: 1 }, []],
  [SUM, { missing: 1, notNumbers: 1 }, []],
  [SUM, { erased: 2 }, []],
  [{ sum: "data.lines[*].cents" }, { missing: 2, sum: "5" }, []],
])("%j with %j warns of %j", (query, totals, fields) => {
  expect(describeAbsentFields(statsOf(totals), query)).toEqual(
    fields.map((field) => expect.stringContaining(`No matching event has a value in ${field}.`)),
  );
});
