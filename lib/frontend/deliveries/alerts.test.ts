import { expect, test } from "vitest";

import { ALERT_FILTER, isAlertReceiver } from "./alerts.ts";

test.each([
  [ALERT_FILTER, true],
  ['type = "weir.problem.opened" AND principal = "weir:system"', true],
  ['type = "weir.problem.*"', true],
  ["type=weir.problem.opened", true],
  ['type = "order.failed" OR (type = "weir.problem.opened" data.severity = "problem")', true],
  ['type = "weir.*"', true],
  ['principal = "weir:system"', true],
  ['source = "/weir"', true],
  ["", false],
  ['type = "*"', false],
  ['type = "*.opened"', false],
  ['type != "weir.problem.*"', false],
  ['type = "weir.*" AND NOT type = "weir.problem.*"', false],
  ['type = "weir.subscription.*" AND principal = "weir:system"', false],
  ['subject = "weir.problem.opened"', false],
])("the filter %j asks for alerts: %s", (filter, expected) => {
  expect(isAlertReceiver({ name: "subscriptions/pager", filter })).toBe(expected);
});

test("a tenant's subscription is no receiver of alerts", () => {
  expect(isAlertReceiver({ name: "tenants/acme/subscriptions/alerts", filter: ALERT_FILTER })).toBe(false);
});
