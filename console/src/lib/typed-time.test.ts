import { expect, test } from "vitest";

import { parseTypedTime } from "./typed-time.ts";

test("a day that does not exist is not read as one in the next month", () => {
  expect(parseTypedTime("2028-02-29 23:30-02:00", "utc")).toBe("2028-03-01T01:30:00.000Z");
  for (const text of ["2026-06-31", "2026-02-29 10:00", "2026-13-01"])
    expect(parseTypedTime(text, "utc")).toBeUndefined();
});
