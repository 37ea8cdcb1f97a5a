import { expect, test } from "vitest";

import { permissionsOf } from "./pull-permissions.ts";

const PLAIN = { ordered: false, tenant: null, retry: {} };
const PULL = { kind: "pull", leaseMs: 60_000, coalesce: false } as const;

test.each([
  ["no special settings", {}, {}, "mayPrefetch mayDelayAcks mayHandOver"],
  ["a lease of over a minute", {}, { leaseMs: 60_001 }, "mayPrefetch mayDelayAcks"],
  ["turns", {}, { fairBy: "subject" }, "mayPrefetch mayDelayAcks"],
  ["a tenant", { tenant: "acme" }, {}, "mayPrefetch mayDelayAcks"],
  ["ordering", { ordered: true }, {}, "mayPrefetch"],
  ["a maximum age", { retry: { maxAgeMs: 1_000 } }, {}, ""],
  ["coalescing", {}, { coalesce: true }, ""],
  ["a rate limit", {}, { maxPerSecond: 5 }, ""],
  ["a limit in flight", {}, { maxInFlight: 5 }, ""],
  ["a limit for each group", {}, { fairBy: "subject", maxInFlightPerGroup: 5 }, ""],
])("what a subscription with %s allows", (_, settings, destination, expected) => {
  const permissions = permissionsOf({ ...PLAIN, ...settings, destination: { ...PULL, ...destination } });
  const allowed = Object.entries(permissions).flatMap(([name, isAllowed]) => (isAllowed ? name : []));
  expect(allowed.join(" ")).toBe(expected);
});

test("an isolated delivery must be acknowledged at once", () => {
  expect(permissionsOf({ ...PLAIN, destination: PULL }, true).mayDelayAcks).toBe(false);
});
