import { expect, test } from "vitest";

import {
  DEFAULT_SCOPE_CLAIMS,
  includesScope,
  type NarrowScope,
  patternsOf,
  readScopes,
  type Scope,
  scopeProblem,
} from "./scope-claims.ts";

test.each([
  [{ scope: "a  b" }, ["a", "b"]],
  [{ scope: ["a"], scp: "a b" }, ["a", "b"]],
  [{ scp: ["a b", 1, null, ["c"]] }, ["a b"]],
  [{ scope: { a: true }, scp: 1, roles: ["a"] }, []],
])("by default, %j has the scopes %j", (claims, scopes) => {
  expect(readScopes(claims, DEFAULT_SCOPE_CLAIMS)).toEqual(scopes);
});

test.each([
  ["realm_access.roles", { realm_access: { roles: ["a"] } }, ["a"]],
  ["https://example.com/roles", { "https://example.com/roles": ["a"] }, ["a"]],
  ["access.weir.example.roles", { access: { "weir.example": { roles: ["a"] } } }, ["a"]],
  ["access.weir.roles", { access: { other: { roles: ["a"] } } }, []],
  ["access.roles", { access: null }, []],
  ["constructor.name", {}, []],
  [".roles", { roles: ["a"] }, []],
])("the claim %s of %j has the scopes %j", (name, claims, scopes) => {
  expect(readScopes(claims, { names: [name], prefix: "" })).toEqual(scopes);
});

test("with a prefix, values without it grant nothing", () => {
  const claims = { scope: "weir/a b other/c weir/" };
  expect(readScopes(claims, { names: ["scope"], prefix: "weir/" })).toEqual(["a"]);
});

test.each<[string, Scope | NarrowScope, boolean]>([
  ["events.write", "events.write:/a/*", true],
  ["events.write:/a/*", "events.write:/a/b", true],
  ["events.write:/a/*", "events.write:/a/b/*", true],
  ["events.write:urn:a*", "events.write:urn:a", true],
  ["events.read:é.*", "events.read:é.b*", true],
  ["events.write:/a/*", "events.write:/a", false],
  ["events.write:/a/*", "events.write:/a*", false],
  ["events.write:/a/*", "events.write:/A/b", false],
  ["events.write:/a", "events.write:/a*", false],
  ["events.write:/a", "events.write:/ab", false],
  ["events.write:/*", "events.write", false],
  ["events.read:a*", "events.read", false],
  ["events.read:a*", "events.write:a", false],
  ["events.read", "events.write:a", false],
])("whether %s includes %s is %s", (granted, needed, expected) => {
  expect([granted, needed].map(scopeProblem)).toEqual([undefined, undefined]);
  expect(includesScope(new Set([granted]), needed)).toBe(expected);
});

test.each(["events.write", "events.read", "deliveries.pull"] as const)(
  "a malformed pattern of %s is explained, and grants nothing",
  (full) => {
    const patterns = ["", "*", "*a", "a*b", "a**", "a b", "a\n", "a\0", "\ud800", "a".repeat(1025)];
    const scopes = patterns.map((pattern) => `${full}:${pattern}`);
    for (const scope of scopes) expect(scopeProblem(scope)).toContain("is not a scope. After the colon, put");
    expect(patternsOf(new Set(scopes), full)).toEqual([]);
  },
);

test("the full scope lifts the limit of a narrow one", () => {
  const narrow = ["events.read:b", "events.read:a*", "events.write:c"];
  expect(patternsOf(new Set(narrow), "events.read")).toEqual(["a*", "b"]);
  expect(patternsOf(new Set([...narrow, "events.read"]), "events.read")).toBeUndefined();
});
