import { expect, test } from "vitest";

import { type RetentionRule } from "#core/retention/rule.ts";

import { parseOnly } from "./only.ts";

const DAY_MS = 86_400_000;
const LONG: RetentionRule = { age: { months: 0, days: 30 }, drop: true };
const SHORT: RetentionRule = { drop: false, short: { days: 7, sources: ["/api", "/devices/*"] } };

test.each([
  ["WEIR_RETENTION=30d WEIR_RETENTION_DROP=true", LONG, true],
  [" WEIR_RETENTION_DROP=true\nWEIR_RETENTION=30d WEIR_RETENTION_GRACE=0s\n", LONG, true],
  ["WEIR_RETENTION=30d WEIR_RETENTION_DROP=false", LONG, false],
  ["WEIR_RETENTION=30mo WEIR_RETENTION_DROP=true", LONG, false],
  ["WEIR_RETENTION=30d WEIR_RETENTION_DROP=true", { ...LONG, short: SHORT.short }, false],
  ["WEIR_RETENTION_SHORT=7d WEIR_RETENTION_SHORT_SOURCES=/devices/*, /api", SHORT, true],
  [
    "WEIR_RETENTION_DROP=true WEIR_RETENTION_SHORT=7d WEIR_RETENTION_SHORT_SOURCES=/api,/devices/*",
    SHORT,
    true,
  ],
  ["WEIR_RETENTION_SHORT=7d WEIR_RETENTION_SHORT_SOURCES=/api", SHORT, false],
  ["WEIR_RETENTION_SHORT=8d WEIR_RETENTION_SHORT_SOURCES=/api,/devices/*", SHORT, false],
])("--only %j names the rule %j: %s", (text, rule, isNamed) => {
  expect(parseOnly(text).namesRule(rule)).toBe(isNamed);
});

test("a period is compared by its length, and one that is left out must have its default", () => {
  const only = parseOnly("WEIR_DELIVERY_EXPIRY=72h");
  expect(only.namesPeriods({ expiryMs: 3 * DAY_MS, failedMs: 30 * DAY_MS })).toBe(true);
  expect(only.namesPeriods({ expiryMs: 3 * DAY_MS, failedMs: 3 * DAY_MS })).toBe(false);
});

test("an error blames the option, not the environment", () => {
  expect(() => parseOnly("30d")).toThrow(/^--only takes settings, such as /);
  expect(() => parseOnly("WEIR_RETENTION=soon")).toThrow(/^--only: WEIR_RETENTION must /);
});
