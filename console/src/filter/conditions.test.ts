import { expect, test } from "vitest";

import {
  equals,
  not,
  problemsOf,
  requiredTenant,
  requires,
  withCondition,
  withoutCondition,
  withTenant,
} from "./conditions.ts";
import { FILTER_SYNTAX } from "./syntax.ts";

test("a value with quotes and wildcards stays one literal value", () => {
  expect(equals("subject", 'a" OR type = "*')).toBe(String.raw`subject = "a\" OR type = \"\*"`);
});

test("adding a condition keeps the user's text and replaces the opposite condition", () => {
  const condition = equals("type", "a");
  expect(withCondition("x1  OR y1", condition)).toBe('(x1  OR y1) AND type = "a"');
  expect(withCondition("type=a", condition)).toBe("type=a");
  expect(withCondition("type=a tags:eu", not(condition))).toBe('tags:"eu" AND type != "a"');
});

test("only a condition that every match needs can be removed", () => {
  expect(requires("type=a OR type=b", equals("type", "a"))).toBe(false);
  expect(withoutCondition("(type=a OR type=b) severity=warn", equals("severity", "WARN"))).toBe(
    '(type = "a" OR type = "b")',
  );
});

test("a problem covers the token that caused it", () => {
  expect(problemsOf("tags:eu typ = x")).toEqual([
    { from: 8, to: 11, message: 'Unknown field "typ". Did you mean type?' },
  ]);
});

test("lists and functions are highlighted", () => {
  const tokens = [..."type NOT IN (a) timestamp(data.at) > now".matchAll(FILTER_SYNTAX)];
  const texts = (group: string): string[] => tokens.flatMap(({ groups }) => groups![group] ?? []);
  expect(texts("keyword")).toEqual(["NOT", "IN", "timestamp"]);
  expect(texts("field")).toEqual(["type", "data.at"]);
});

test("a tenant is offered only the fields that it may use", () => {
  expect(problemsOf("total > 100")[0]?.message).toContain("partition");
  expect(problemsOf("total > 100", "acme")[0]?.message).toMatch(/Available fields: (?!.*partition)/);
  expect(problemsOf("offset > 1", "acme")).toHaveLength(1);
  expect(problemsOf('"orders/1" data.total > 100', "acme")).toEqual([]);
});

test.each(["acme", "auth0|123", "a*b", `O'Brien "\\"`, "é"])(
  "a filter is limited to the tenant %j, and back",
  (id) => {
    const filter = withTenant('type = "a" AND ext.tenant = "other"', id);
    expect(requiredTenant(filter)).toBe(id);
    expect(withTenant(filter, "")).toBe('type = "a"');
  },
);
