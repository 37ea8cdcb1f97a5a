import { expect, test } from "vitest";
import { mayMatchType } from "./may-match.ts";

test.each([
  ["", true],
  ['type = "order.*" data.total > 1', true],
  ['type = "mail" data.total > 1', false],
  ['type = "mail" AND source = "/a" OR source = "/b"', false],
  ['type = "mail" OR source = "/shop"', true],
  ['type != "order.placed"', false],
  ['NOT (type = "order.*" AND source = "/shop")', true],
  ['NOT (type = "order.*" OR source = "/shop")', false],
])("whether %j can match order.placed is %s", (filter, expected) => {
  expect(mayMatchType(filter, "order.placed")).toBe(expected);
});

test.each([
  ['source = "/shop"', ["/billing"], false],
  ['source = "/sh*"', ["/billing", "/shop"], true],
  ['source != "/shop"', ["/shop"], false],
  ['source = "/shop" AND source = "/billing"', ["/billing", "/shop"], false],
  ['source = "/shop"', [{ except: ["/shop"] }], false],
  ['source = "/shop*"', [{ except: ["/shop"] }], true],
  ['source = "/rare"', [{ except: ["/shop"] }], true],
  ['source != "/rare"', [{ except: ["/shop"] }], true],
])("whether %j can match a type from %j is %s", (filter, sources, expected) => {
  expect(mayMatchType(filter, "order.placed", sources)).toBe(expected);
});
