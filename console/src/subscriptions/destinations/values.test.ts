import { expect, test } from "vitest";

import { createParser } from "./values.ts";

test("a form reads durations as the CLI does, and reports the others by field", () => {
  const { duration, problems } = createParser();
  expect(duration("good", "1w").seconds).toBe(604_800n);
  duration("bad", "0.4ms");
  expect([...problems.keys()]).toEqual(["bad"]);
});
