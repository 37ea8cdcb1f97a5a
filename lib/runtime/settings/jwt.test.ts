import { expect, it } from "vitest";
import { type Environment, groupsInUse, loadConfig } from "../config.ts";

const load = (env: Environment): object => loadConfig(groupsInUse(["jwt"], env), env);

it.each<Environment>([{}, { WEIR_JWT_ALGORITHM: "" }])("%j turns JSON Web Tokens off", (env) => {
  expect(load(env)).toEqual({});
});

it.each<Environment>([
  { WEIR_JWT_AUDIENCE: "weir" },
  { WEIR_JWKS_URL: "https://issuer/jwks" },
  { WEIR_CONSOLE_OIDC_ISSUER: "https://issuer" },
])("%j is an incomplete set of settings for JSON Web Tokens", (env) => {
  expect(() => load(env)).toThrow("WEIR_JWT_ALGORITHM is not set");
});

const OUTSIDE = { WEIR_JWT_ALGORITHM: "RS256", WEIR_JWT_ISSUER: "https://issuer" };

it.each<[Environment, RegExp]>([
  [{}, /WEIR_JWT_AUDIENCE is not set.*WEIR_JWT_ANY_AUDIENCE=true/],
  [{ WEIR_JWT_ANY_AUDIENCE: "false", WEIR_JWT_SCOPE_PREFIX: "weir/" }, /WEIR_JWT_AUDIENCE is not set/],
  [{ WEIR_JWT_AUDIENCE: "weir", WEIR_JWT_ANY_AUDIENCE: "true" }, /must not be true together with/],
])("an outside issuer needs one choice of audience, which %j is not", (env, problem) => {
  expect(() => load({ ...OUTSIDE, ...env })).toThrow(problem);
});

it.each<Environment>([
  { ...OUTSIDE, WEIR_JWT_AUDIENCE: "weir" },
  { ...OUTSIDE, WEIR_JWT_ANY_AUDIENCE: "true" },
  { WEIR_JWT_ALGORITHM: "HS256", WEIR_JWT_SECRET: "s".repeat(32), WEIR_JWT_ISSUER: "https://issuer" },
])("%j is complete", (env) => {
  expect(load(env)).toHaveProperty("jwt");
});
