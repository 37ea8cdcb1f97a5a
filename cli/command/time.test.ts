import { expect, onTestFinished, test, vi } from "vitest";
import { formatTimestamp, parseTimestamp, parseTime } from "./time.ts";

test("parses only times that have a UTC offset", () => {
  expect(parseTime("2026-11-01T09:30:00Z")).toBe(Date.UTC(2026, 10, 1, 9, 30));
  expect(parseTime("2026-11-01T09:30Z")).toBe(Date.UTC(2026, 10, 1, 9, 30));
  expect(parseTime("2026-11-01T10:30:00.5+01:00")).toBe(Date.UTC(2026, 10, 1, 9, 30, 0, 500));
  expect(parseTimestamp("1969-12-31T23:59:59.1234567891Z")).toEqual({ seconds: -1n, nanos: 123_456_789 });
  for (const text of ["10", "noon", "2026-11-01", "2026-11-01T09:30:00", "2026-13-01T09:30:00Z", ""])
    expect(parseTime(text)).toBeUndefined();
  expect(parseTime("2028-02-29t23:30:00.5-05:00")).toBe(Date.UTC(2028, 2, 1, 4, 30, 0, 500));
});

test.for(["2026-06-31T09:30:00Z", "2026-02-29T23:30-05:00", "2026-11-01T24:00:00Z"])(
  "rejects %s instead of rolling over to another day",
  (text) => {
    expect(() => parseTime(text)).toThrow(`${text} is not a valid date and time`);
  },
);

test("parses times relative to now", () => {
  const now = Date.UTC(2026, 10, 1, 9, 30);
  vi.useFakeTimers({ now });
  onTestFinished(() => void vi.useRealTimers());
  expect(["now", "now-1h", "now+2d", "now-1w"].map((text) => parseTime(text)! - now)).toEqual([
    0, -3_600_000, 172_800_000, -604_800_000,
  ]);
  for (const text of ["now-", "now-1", "now-1y", "now-999999w", "nowhere"])
    expect(parseTime(text)).toBeUndefined();
});

test("formats timestamps without losing digits", () => {
  const times = ["2026-11-01T09:30:00.000Z", "1969-12-31T23:59:59.123456Z", "2026-11-01T09:30:00.100000001Z"];
  for (const text of times) expect(formatTimestamp(parseTimestamp(text)!)).toBe(text);
});
