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
