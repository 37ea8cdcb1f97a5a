import { expect, test } from "vitest";

import { type Age, subtractAge } from "./age.ts";
import { expiryTime } from "../retention/expiry.ts";
import { dailyGrowth, type DailySize, forecastFullDay, type SizedPeriod } from "./forecast.ts";
import { periodAt } from "./periods.ts";

const DAY_MS = 86_400_000;
const START = Date.UTC(2030, 0, 1);

/** Simulates 200 days. Returns the largest size, and the first day on whose morning the forecast warns. */
function simulate(
  added: (day: number) => number,
  capacity: number,
  age?: Age,
  drop = true,
): { peak: number; warned: number | undefined } {
  const days: DailySize[] = [];
  let periods: SizedPeriod[] = [];
  let warned: number | undefined;
  for (let day = 0; day < 200; day++) {
    const now = START + day * DAY_MS;
    if (age && drop)
      periods = periods.filter(({ before }) => before > subtractAge(new Date(now), age).getTime());
    const bytes = periods.reduce((sum, period) => sum + period.bytes, 0);
    const retention = age && { age, drop, periods };
    const bytesPerDay = dailyGrowth(days.slice(-8), retention) ?? 0;
    if (forecastFullDay({ now, bytes, capacity, bytesPerDay, retention }) !== undefined) warned ??= day;
    periods.push({ ...periodAt(now, age, now), bytes: added(day) });
    days.push({ lowestBytes: bytes, bytes: bytes + added(day) });
  }
  return { peak: Math.max(...days.map(({ bytes }) => bytes)), warned };
}

const steady = (): number => 10;
const onWeekdays = (day: number): number => (day % 7 < 5 ? 10 : 0);

test("warns two weeks ahead if nothing is dropped in time", () => {
  expect(simulate(steady, 1_005).warned).toBe(86);
  expect(simulate(steady, 1_005, { months: 13, days: 0 }).warned).toBe(86);
  expect(simulate(steady, 1_005, { months: 0, days: 7 }, false).warned).toBe(86);
});

test.each([
  { months: 0, days: 1 },
  { months: 0, days: 30 },
  { months: 0, days: 45 },
  { months: 4, days: 0 },
])("does not warn while a retention of %o keeps the size below the capacity", (age) => {
  for (const added of [steady, onWeekdays])
    expect(simulate(added, simulate(added, Infinity, age).peak + 30, age).warned).toBeUndefined();
});

test("counts the space that the short retention frees, also of the days to come", () => {
  const now = START + 7 * DAY_MS;
  const shortPeriods = Array.from({ length: 7 }, (_, day) => ({
    pattern: "/a",
    from: START + day * DAY_MS,
    before: START + (day + 1) * DAY_MS,
    bytes: 9,
  }));
  const retention = { drop: false, short: { days: 7, sources: ["/a"] }, periods: [], shortPeriods };
  const outlook = { now, bytes: 100, bytesPerDay: 10, retention };
  expect(forecastFullDay({ ...outlook, capacity: 125 })).toBeUndefined();
  expect(forecastFullDay({ ...outlook, capacity: 119.5 })).toBe(now + 10 * DAY_MS);
  const days = Array.from({ length: 5 }, (_, day) => ({ lowestBytes: 100 + day, bytes: 110 + day }));
  expect(dailyGrowth(days, retention)).toBe(10);
});

test("warns when traffic outgrows a retention", () => {
  expect(simulate((day) => (day < 100 ? 10 : 20), 555, { months: 0, days: 30 }).warned).toBe(110);
});

test.each([0, 1, 50])("an import over the midnight after day %i is no trend", (first) => {
  expect(simulate((day) => (day === first || day === first + 1 ? 3_000 : 1), 8_000).warned).toBeUndefined();
});

test("a period expires on the first of the next month if a month lacks its day", () => {
  const period = { from: Date.UTC(2030, 0, 29), before: Date.UTC(2030, 0, 30) };
  expect(expiryTime(period, { months: 1, days: 0 })).toBe(Date.UTC(2030, 2, 1));
});
