import { expect, test } from "vitest";

import { allowedByBoth, listShortenings } from "./consent.ts";
import { KEEP_FOREVER, type RetentionRule } from "./rule.ts";

const NOW = new Date("2027-03-15T12:00:00Z");

const days = (count: number, drop = true): RetentionRule => ({ age: { months: 0, days: count }, drop });
const months = (count: number, drop = true): RetentionRule => ({ age: { months: count, days: 0 }, drop });

test.each([
  ["a first period", KEEP_FOREVER, months(13), KEEP_FOREVER],
  ["a first period that only detaches", KEEP_FOREVER, months(13, false), KEEP_FOREVER],
  ["a shorter period", months(13), days(13), months(13)],
  ["a month that is shorter than the days", days(30), months(1), days(30)],
  ["dropping instead of detaching", months(13, false), months(13), months(13, false)],
  ["dropping after a longer period", days(7, false), months(13), months(13, false)],
  ["detaching after a shorter period", months(13), days(7, false), months(13, false)],
])("%s needs consent, and until then only what both rules allow is removed", (_, confirmed, own, inForce) => {
  expect(listShortenings(confirmed, own, NOW)).toEqual([own]);
  expect(allowedByBoth(confirmed, own, NOW)).toEqual(inForce);
});

test.each([
  ["the same period", days(13), days(13)],
  ["a longer period", days(13), months(13)],
  ["no period", days(13), KEEP_FOREVER],
  ["detaching instead of dropping", days(13), days(13, false)],
])("%s applies without consent", (_, confirmed, own) => {
  expect(listShortenings(confirmed, own, NOW)).toEqual([]);
  expect(allowedByBoth(confirmed, own, NOW)).toEqual(own);
});

const short = (count: number, ...sources: string[]): RetentionRule => ({
  ...KEEP_FOREVER,
  short: { days: count, sources },
});

test.each([
  ["a first source", KEEP_FOREVER, short(7, "/a"), ["/a"], KEEP_FOREVER],
  ["another source", short(7, "/a"), short(7, "/a", "/b"), ["/b"], short(7, "/a")],
  ["a wider prefix", short(7, "/a/*", "/b"), short(7, "/*"), ["/*"], short(7, "/a/*", "/b")],
  ["fewer days", short(7, "/a"), short(3, "/a"), ["/a"], short(7, "/a")],
  ["more days", short(3, "/a"), short(7, "/a"), [], short(7, "/a")],
  ["a narrower prefix", short(7, "/*"), short(7, "/a/*"), [], short(7, "/a/*")],
  ["no short retention", short(7, "/a"), KEEP_FOREVER, [], KEEP_FOREVER],
])("the short retention with %s", (_, confirmed, own, needConsent, inForce) => {
  expect(listShortenings(confirmed, own, NOW).map(({ pattern }) => pattern)).toEqual(needConsent);
  expect(allowedByBoth(confirmed, own, NOW)).toEqual(inForce);
});
