import { randomUUID } from "node:crypto";
import { afterAll, expect, test } from "vitest";

import { loadConfig } from "#runtime/config.ts";

import { createJwtAuthenticate } from "../../server/auth/jwt.ts";
import { createTokenKeys } from "../../server/auth/token-keys.ts";
import { type Issuer, startIssuer } from "../support/issuer.ts";
import { silentLogger } from "../support/logger.ts";

const issuer = await startIssuer();
afterAll(() => issuer[Symbol.asyncDispose]());

function configure({ env }: Issuer, more: Readonly<Record<string, string>> = {}) {
  const { jwt } = loadConfig(["jwt"], { ...env, ...more });
  const keys = createTokenKeys({ source: jwt.key, algorithm: jwt.algorithm, log: silentLogger });
  return { keys, authenticate: createJwtAuthenticate({ ...jwt, keys }) };
}

const groups = Array.from({ length: 200 }, () => randomUUID());

test.each([
  ["Auth0", {}, { aud: ["weir", "https://example.com/userinfo"], scope: "openid events.read" }],
  [
    "Keycloak",
    { WEIR_JWT_SCOPE_CLAIMS: "resource_access.weir.roles" },
    {
      scope: "admin.write",
      resource_access: { weir: { roles: ["events.read"] }, other: { roles: ["events.write"] } },
    },
  ],
  ["Entra ID, with delegated scopes and 200 groups", {}, { scp: "events.read", groups }],
  [
    "Entra ID, with app roles",
    { WEIR_JWT_SCOPE_CLAIMS: "roles" },
    { roles: ["events.read"], scp: "admin.write" },
  ],
  [
    "Entra ID, with either of two audiences",
    { WEIR_JWT_AUDIENCE: "weir, api://weir" },
    { aud: "api://weir", scp: "events.read" },
  ],
  ["Okta", {}, { scp: ["openid", "events.read"] }],
  [
    "Cognito",
    { WEIR_JWT_AUDIENCE: "", WEIR_JWT_ANY_AUDIENCE: "true", WEIR_JWT_SCOPE_PREFIX: "weir/" },
    { aud: undefined, scope: "weir/events.read other/admin.write admin.write" },
  ],
  [
    "an issuer that puts the client in aud",
    { WEIR_JWT_AUDIENCE: "", WEIR_JWT_ANY_AUDIENCE: "true" },
    { aud: "billing", scope: "events.read" },
  ],
])("a token shaped like that of %s grants its scope and no other", async (_, env, claims) => {
  const caller = await configure(issuer, env).authenticate(`Bearer ${await issuer.token(claims)}`);
  expect("scopes" in caller && [...caller.scopes]).toEqual(["events.read"]);
});

test("discovers the keys of an issuer whose URL ends with a slash", async () => {
  await using other = await startIssuer("/");
  expect(await configure(other).keys.probe?.()).toBeUndefined();
});

test.each([
  [{ issuer: "someone else" }, 'names the issuer "someone else", which differs from WEIR_JWT_ISSUER'],
  [{ jwks_uri: undefined }, "has no valid jwks_uri"],
  [{ jwks_uri: "data:application/json,{}" }, "has a jwks_uri that does not use HTTPS"],
  [{ jwks_uri: `${issuer.url}/missing` }, "/missing: returned 404 instead of 200"],
])("accepts no token if the issuer's metadata has %j", async (metadata, reason) => {
  await using other = await startIssuer();
  other.metadata = metadata;
  const { keys, authenticate } = configure(other);
  expect(await keys.probe?.()).toContain(reason);
  const result = await authenticate(`Bearer ${await other.token({ scope: "events.read" })}`);
  expect(result).toMatchObject({ reason: "KEYS_UNAVAILABLE" });
});

test("a configured key set takes precedence over discovery", () => {
  const url = `${issuer.url}/keys`;
  expect(loadConfig(["jwt"], { ...issuer.env, WEIR_JWKS_URL: url }).jwt.key).toEqual({ kind: "jwks", url });
});

test.each(["weir-dev", "https://user:secret@issuer.example", "https://issuer.example?x"])(
  "keys cannot be discovered from the issuer %s",
  (name) => {
    expect(() => loadConfig(["jwt"], { ...issuer.env, WEIR_JWT_ISSUER: name })).toThrow(
      "the key must be set",
    );
  },
);
