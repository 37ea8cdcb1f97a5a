import { expect, test } from "vitest";

import { parseTimeZone } from "./time-zone.ts";

test.each(["UTC", "Europe/London", "US/Pacific", "EST", "-05:00"])("%s is a time zone", (name) => {
  expect(parseTimeZone(name)).toBe(name);
});

test.each(["BST", "PST", "JST", "IST", "Europe/Londn", "2026-01-01T00:00Z"])(
  "%s is refused, with an example of a name",
  (name) => {
    expect(() => parseTimeZone(name)).toThrow(
      `Unknown time zone "${name}". Use a name such as UTC or Europe/Berlin`,
    );
  },
);
