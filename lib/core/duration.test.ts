import { expect, test } from "vitest";

import { parseDuration } from "./duration.ts";

test.each([
  ["0", 0],
  ["0s", 0],
  ["250ms", 250],
  ["1.1s", 1_100],
  [" 5 m ", 300_000],
  ["0.5h", 1_800_000],
  ["36500d", 3_153_600_000_000],
  ["2w", 1_209_600_000],
])("%j is %d ms", (text, ms) => {
  expect(parseDuration(text)).toBe(ms);
});

test.each(["", "15", "s", "-1s", "1M", "1mo", "0y", "1h30m", "1,5s", "1 5s", "1e3s", "0.4ms", "36501d"])(
  "%j is rejected",
  (text) => {
    expect(parseDuration(text)).toBeUndefined();
  },
);
