import { expect, test } from "vitest";

import { matches } from "../testing/event-sketch.ts";
import { parseFilter, parseStoredFilter } from "./parse.ts";
import { printFilter } from "./print.ts";

test.each([
  ['>= "2026-12-01T00:00:00-08:00"', "2026-12-01T07:59:59Z", false],
  ['>= "2026-12-01T00:00:00-08:00"', "2026-12-01T08:00:00Z", true],
  ["> 2026-12-01T08:00:00Z", "2026-12-01T08:00:00.5Z", true],
  ["= 2026-12-01T08:00:00Z", "2026-12-01T09:00:00.0000009+01:00", true],
  ["IN (2026-12-01T08:00:00Z, now)", "2026-11-30T13:00:00+01:00", true],
  ["< now-1h", "2026-11-30T11:59:59+01:00", true],
  ["< now", "2026-01-01", false],
  ["< now", "2026-01-01T00:00:00", false],
  ["< now", 1_700_000_000, false],
  ["!= now", "yesterday", true],
])("timestamp(data.at) %s of %j is %s", (comparison, at, expected) => {
  expect(matches(`timestamp(data.at) ${comparison}`, { data: JSON.stringify({ at }) })).toBe(expected);
});

test.each([
  ['data.at >= "2026-12-01T00:00:00-08:00"', 'timestamp(data.at) >= "2026-12-01T00:00:00-08:00"'],
  ["data.a[*].at < 2026-12-01T00:00:00Z", 'timestamp(data.a[*].at) < "2026-12-01T00:00:00Z"'],
  ["data.at > now-1h", "timestamp(data.at) > now-1h"],
  ["timestamp(data.at) > 2026-12-01", '"2026-12-01T00:00:00Z"'],
])("%s is refused, and the error shows %s", (text, suggestion) => {
  expect(parseFilter(text)).toMatchObject({ violations: [{ metadata: { suggestion } }] });
});

test.each([
  "2026-12-01T09:00:00+0100",
  "2026-12-01T09:00+01:00",
  "2026-12-01T09:00Z",
  "2026-12-01 09:00:00.5+01",
  "2026-12-01 09:00:00 -0800",
  "2026-12-01 09:00:00 +0100 CET",
  "2026-12-01T09:00:00+01:00[Europe/Paris]",
  "2026-12-01T09:00:00,5+01:00",
])("ordering against %s, which has an offset but is not in RFC 3339, is refused", (time) => {
  expect(parseFilter(`data.at >= "${time}"`)).toMatchObject({
    violations: [{ description: expect.stringContaining("This would compare times as text") }],
  });
});

test.each([
  'data.at < "2026-12-01 00:00"',
  'data.at = "2026-12-01T00:00:00Z"',
  'data.day >= "2026-12-01"',
  'data.at < "2026-12-01T00:00:00"',
])("%s still compares text", (text) => {
  const parsed = parseFilter(text);
  expect(parsed.ok && printFilter(parsed.value)).toBe(text);
});

test("a stored filter that orders timestamps as text keeps that meaning", () => {
  expect(parseStoredFilter('data.at >= "2026-12-01T00:00:00Z"')).toMatchObject({
    value: { op: ">=", value: { kind: "string", text: "2026-12-01T00:00:00Z" } },
  });
});
