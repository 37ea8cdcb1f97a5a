import { expect, it } from "vitest";

import { parseFilter } from "./parse.ts";
import { printFilter } from "./print.ts";

it.each([
  ["subject != null", "Did you mean subject:*?"],
  ["subject = null", "Did you mean NOT subject:*?"],
  ["ext.tenant != NULL", "Did you mean ext.tenant:*?"],
  ["ext.tenant:null", "Did you mean NOT ext.tenant:*?"],
  ["type = `order.paid`", 'Did you mean "order.paid"?'],
  ["type != “order.paid”", 'Did you mean "order.paid"?'],
  ["type = ‘order paid’", 'Did you mean "order paid"?'],
  ["“link timeout”", 'Did you mean "link timeout"?'],
  ["„link timeout“", 'Did you mean "link timeout"?'],
  ["type LIKE 'order.%'", 'type = "text*"'],
  ["type like 'order.%'", 'type = "text*"'],
  ["type IN ('order.paid', 'order.sent')", "type = a OR type = b"],
  ["type NOT IN ('order.paid')", "type = a OR type = b"],
  ["EXISTS subject", "Write subject:*."],
  ["exists data.total", "Write data.total:*."],
  ["subject IS NULL", "NOT subject:*"],
  ["subject is not null", "subject:* if it is set"],
  ["data.ms BETWEEN 100 AND 300", "data.ms >= a AND data.ms <= b"],
  ["source starts_with '/shop'", 'source = "text*"'],
  ["data.n gt 5", "data.n > VALUE"],
  ["status IN (1)", "FIELD = a OR FIELD = b"],
  ["timeout | json", "Pipes are not supported"],
  ["timeout|error", "Pipes are not supported"],
  ["data.took > 100ms", "Did you mean 100?"],
  ["data.took <= 1.5 s", "Did you mean 1.5?"],
  ["ext.price >= $5", "Did you mean 5?"],
])("%s is rejected once, with the Weir form", (text, form) => {
  const parsed = parseFilter(text);
  expect(parsed.ok ? [] : parsed.violations.map(({ description }) => description)).toEqual([
    expect.stringContaining(form),
  ]);
});

it.each([
  'subject = "null"',
  "data.code = null",
  "subject = auth0|123",
  'type "LIKE" "|"',
  "payment is in review",
  "don’t",
  "data.took = 100ms",
  'data.took > "100ms"',
  "data.n > 1e3 timeout",
  "data.day > 2026-01-01",
])("%s keeps its meaning, also in canonical form", (text) => {
  const parsed = parseFilter(text);
  expect(parsed.ok && parseFilter(printFilter(parsed.value))).toEqual(parsed);
});
