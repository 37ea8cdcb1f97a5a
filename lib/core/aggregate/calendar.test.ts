import { expect, test } from "vitest";

import { createCalendar, WHOLE_MINUTES_SINCE } from "./calendar.ts";

test("two times are not in one period if the clock has left their day and returned in between", () => {
  // At 00:01, the clocks went back to 23:01.
  const calendar = createCalendar("day", "America/St_Johns");
  const [first, between, last] = ["02:00", "02:30", "03:00"].map((time) => Date.parse(`2005-10-30T${time}Z`));
  expect([first!, between!, last!].map((time) => calendar.keyOf(time))).toEqual([
    "2005-10-29",
    "2005-10-30",
    "2005-10-29",
  ]);
  expect(calendar.isOnePeriod(first!, last!)).toBe(false);
  expect(calendar.isOnePeriod(first!, between! - 1)).toBe(true);
});

test("since 1973, every zone has an offset of whole minutes, and changes it only at a whole minute", () => {
  const start = Temporal.Instant.fromEpochMilliseconds(WHOLE_MINUTES_SINCE);
  const odd: string[] = [];
  for (const zone of Intl.supportedValuesOf("timeZone")) {
    let time: Temporal.ZonedDateTime | null = start.toZonedDateTimeISO(zone);
    while (time !== null && time.year < 2040) {
      if (time.offsetNanoseconds % 60e9 !== 0 || time.epochMilliseconds % 60_000 !== 0)
        odd.push(String(time));
      time = time.getTimeZoneTransition("next");
    }
  }
  expect(odd).toEqual([]);
});
