import { expect, test } from "vitest";

import { formatRate, trendOf } from "./trend.ts";

test.each([
  ["three deliveries in a new subscription's first seconds", 3, 3 / 11, false, "3 a minute"],
  ["a backlog that has been growing for longer", 1_000, 5, false, "5 a second"],
  ["a backlog that is larger than its count", 60, 5, true, "5 a second"],
])("a minute's growth is at most the backlog: %s", (_, backlog, addedPerSecond, isCapped, expected) => {
  const { growthPerSecond } = trendOf(backlog, { addedPerSecond, finishedPerSecond: 0 }, isCapped);
  expect(formatRate(growthPerSecond)).toBe(expected);
});
