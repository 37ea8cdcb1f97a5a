import { expect, test } from "vitest";

import { DEFAULT_SCOPE_CLAIMS, readScopes } from "./scope-claims.ts";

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
