import { expect, it } from "vitest";

import { parseFilter, parseStoredFilter } from "../parse.ts";
import { printFilter } from "../print.ts";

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
  ["type in ('order.paid', 'order.sent')", "IN is written in upper case"],
  ["type not in ('order.paid')", "Write type NOT IN (a, b)."],
  ["type IN ['order.paid']", "Write type IN (a, b)."],
  ["type not like 'order.%'", 'Write NOT type = "text*"'],
  ["data.ms NOT BETWEEN 100 AND 300", "Write data.ms < a OR data.ms > b."],
  ["subject IS NOT NULL", "Write subject:* if it is set, or subject != VALUE."],
  ["NOT EXISTS subject", "Write NOT subject:*."],
  ["subject != None", "To match the text, put it in quotes. Did you mean subject:*?"],
  ["subject = nil", "Did you mean NOT subject:*?"],
  ["ext.tenant = undefined", "Did you mean NOT ext.tenant:*?"],
  ["data.user != undefined", "Write data.user != null, or data.user:* to test presence."],
  ["data.user != None", "Write data.user != null, or data.user:* to test presence."],
  ["data.user = None", "Write data.user = null, or NOT data.user:* to test presence."],
  ["data.user = NULL", "Did you mean null?"],
  ["ext.tenant != None", "Did you mean ext.tenant:*?"],
  ["tags = null", "Did you mean NOT tags:*?"],
  ["tags:None", "Did you mean NOT tags:*?"],
  ["time = null", "Did you mean NOT time:*?"],
  ["severity != nil", "Did you mean severity:*?"],
  ["data.paid = True", "Did you mean true?"],
  ["ext.sampled = True", "Did you mean true?"],
  ["ext.sampled != FALSE", "Did you mean false?"],
  ["type = order.paid|user.made", "Write type IN (a, b)."],
  ["source != /a|/b", "Write source NOT IN (a, b)."],
  ["data.ms = 100..300", "Did you mean data.ms >= 100 AND data.ms <= 300?"],
  ["ext.ms != 0.5..3", "Did you mean ext.ms < 0.5 OR ext.ms > 3?"],
  ["timeout LIMIT 1", "Set the request's page size"],
  ["timeout ORDER BY time", "Set the request's order"],
  ["+timeout", "Did you mean timeout?"],
  ["type = order.%", "Did you mean order.*?"],
  ["subject = %order%", "Did you mean *order*?"],
  ["data.path = /api/%", "Did you mean /api/*?"],
  ["EXISTS subject", "Write subject:*."],
  ["exists data.total", "Write data.total:*."],
  ["subject IS NULL", "NOT subject:*"],
  ["subject is not null", "subject:* if it is set"],
  ["data.ms BETWEEN 100 AND 300", "data.ms >= a AND data.ms <= b"],
  ["source starts_with '/shop'", 'source = "text*"'],
  ["data.n gt 5", "data.n > VALUE"],
  ["status IN (1)", 'Unknown field "status"'],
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
  'subject = "None" type = "a|b" type = "order.%" data.ms = "1..3" "+timeout" "LIMIT" 1',
  "data.plan = none data.plan = NONE ext.mode = none subject = none tags:none data.team = NIL",
  'data.mode = "None" ext.mode = "None" ext.sampled = "True" tags:"null"',
  "ext.sampled = true subject = True",
  "source = /my%20folder subject = %2Fhome subject = 50% data.unit = % data.dir = %TEMP% data.metric = cpu%",
  "data.path = ../a/../b data.commits = 12ab..34cd subject = 1..3",
  "rate limit 100",
  "LIMIT exceeded",
  "order by phone",
  "+4912345 data.phone = +4912345",
  "data.took = 100ms",
  'data.took > "100ms"',
  "data.n > 1e3 timeout",
  "data.day > 2026-01-01",
])("%s keeps its meaning, also in canonical form", (text) => {
  const parsed = parseFilter(text);
  expect(parsed.ok && parseFilter(printFilter(parsed.value))).toEqual(parsed);
});

it.each([
  ["subject != None", 'subject != "None"'],
  ["data.mode = None ext.on = True tags:null", 'data.mode = "None" AND ext.on = "True" AND tags:"null"'],
  ["type = a|b data.ms = 1..3 type = order.%", 'type = "a|b" AND data.ms = "1..3" AND type = "order.%"'],
  ["+timeout LIMIT 1", '"+timeout" AND "LIMIT" AND "1"'],
])("the stored filter %s is taken literally", (text, canonical) => {
  const parsed = parseStoredFilter(text);
  expect(parsed.ok && printFilter(parsed.value)).toBe(canonical);
});
