import { expect, test } from "vitest";

import { loadConfig } from "../config.ts";

test("WEIR_TENANT_LIMITS changes only the limits that it names", () => {
  const { limits } = loadConfig(["tenants"], { WEIR_TENANT_LIMITS: "tests_per_minute = 5, tails=0" }).tenants;
  expect(limits).toMatchObject({ testsPerMinute: 5, tails: 0, subscriptions: 20 });
});

test.each([
  ["WEIR_TENANT_LIMITS", "subscription=5"],
  ["WEIR_TENANT_LIMITS", "tails=-1"],
  ["WEIR_TENANT_LIMITS", "tails=10001"],
  ["WEIR_PUBLIC_URL", "events.example.com"],
  ["WEIR_PUBLIC_URL", "https://events.example.com/#portal"],
])("%s=%s is rejected", (name, value) => {
  expect(() => loadConfig(["tenants"], { [name]: value })).toThrow(name);
});
